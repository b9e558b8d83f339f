"""A Kubernetes API server on a loopback port. It has no controllers and no kubelet, so pods never run."""

import json
import os
import secrets
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import issue_certificate, kubeconfig_for
from commands import run, wait_for


@contextmanager
def background(directory: Path, *command: str, env: dict[str, str] | None = None) -> Iterator[None]:
    """Runs a process in the directory during the block, and prints the end of its log if the block fails."""
    path = directory / f"{command[0]}.log"
    with open(path, "wb") as log, subprocess.Popen(command, cwd=directory, env=env, stdout=log, stderr=log) as process:
        try:
            yield
        except Exception:
            print(f"{path.name}:\n{path.read_text()[-3000:]}")
            raise
        finally:
            process.kill()


@contextmanager
def api_server(directory: Path) -> Iterator[None]:
    """Runs etcd and kube-apiserver during the block, and writes the file that KUBECONFIG names."""
    pki = directory / "pki"
    issue_certificate(pki, "IP:127.0.0.1")
    token = secrets.token_hex(16)
    (directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters")
    # etcd requires the form HOST:PORT, which it uses as the name of a socket file.
    etcd = ("etcd", "--listen-client-urls=unix://client:0", "--advertise-client-urls=unix://client:0")
    # kube-apiserver cannot choose a port. This socket reserves one and shares it, but never listens.
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        reservation.bind(("127.0.0.1", 0))
        port = reservation.getsockname()[1]
        server = (
            "kube-apiserver",
            "--etcd-servers=unix://client:0",
            "--bind-address=127.0.0.1",
            f"--secure-port={port}",
            "--permit-port-sharing",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--tls-cert-file=pki/tls.crt",
            "--tls-private-key-file=pki/tls.key",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-key-file=pki/tls.key",
            "--service-account-signing-key-file=pki/tls.key",
            "--service-account-issuer=https://kubernetes.default.svc",
        )
        cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(pki / "ca.crt")}
        kubeconfig = Path(os.environ["KUBECONFIG"])
        kubeconfig.touch(0o600, exist_ok=False)
        kubeconfig.write_text(json.dumps(kubeconfig_for(cluster, token)))
        with background(directory, *etcd, "--listen-peer-urls=unix://peer:0"), background(directory, *server):
            wait_for("the API server", lambda: run("kubectl", "get", "--raw=/readyz"))
            yield
