"""Builds container images from directories and imports them into containerd, without a registry."""

import hashlib
import json
import platform
import tarfile
from pathlib import Path

from commands import run

PAUSE = "localhost/pause:local"
PAUSE_SOURCE = "#include <unistd.h>\nint main(void) { for (;;) pause(); }\n"


def import_image(root: Path, names: list[str], entrypoint: str) -> None:
    """Imports a one-layer image with the files below `root` under each of the names."""
    work = root.with_suffix(".archive")
    work.mkdir()
    with tarfile.open(work / "layer.tar", "w") as layer:
        layer.add(root, ".")
    digest = hashlib.sha256((work / "layer.tar").read_bytes()).hexdigest()
    config = {
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "os": "linux",
        "config": {"Entrypoint": [entrypoint], "User": "65532:65532"},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    (work / "config.json").write_text(json.dumps(config))
    manifest = [{"Config": "config.json", "RepoTags": names, "Layers": ["layer.tar"]}]
    (work / "manifest.json").write_text(json.dumps(manifest))
    with tarfile.open(work / "image.tar", "w") as image:
        for name in ("manifest.json", "config.json", "layer.tar"):
            image.add(work / name, name)
    run("ctr", "--namespace=k8s.io", "images", "import", work / "image.tar")


def import_pause_image(scratch: Path) -> None:
    """Compiles the program that holds a pod's namespaces open, and imports its image."""
    root = scratch / "pause"
    root.mkdir()
    run("gcc", "-static", "-x", "c", "-", "-o", root / "pause", stdin=PAUSE_SOURCE)
    import_image(root, [PAUSE], "/pause")
