"""Starts Kubernetes and runs the scenarios. tests/kubernetes/run provides the namespaces.

    main.py SCRATCH CGROUP [SCENARIO...]
"""

import shutil
import sys
import traceback
from contextlib import suppress
from pathlib import Path

import scenarios
from cluster import Cluster
from commands import run
from images import import_image
from outages import outages
from recovery import recovery
from rollouts import rollouts
from upgrade import upgrade

SCENARIOS = {
    "chart": scenarios.chart,
    "tls": scenarios.tls,
    "manifests": scenarios.manifests,
    "outages": outages,
    "upgrade": upgrade,
    "recovery": recovery,
    "rollouts": rollouts,
}


def main() -> int:
    """Returns the exit code."""
    scratch, cgroup, *names = sys.argv[1:]
    if unknown := set(names) - set(SCENARIOS):
        print(f"unknown scenarios {sorted(unknown)}; choose from {list(SCENARIOS)}")
        return 2
    helm = run("helm", "version", "--short").strip()
    print(f"Helm {helm}")
    cluster = Cluster(Path(scratch), cgroup)
    cluster.start()
    tags = [f"docker.io/library/quorate:{tag}" for tag in ("local", "next")]
    import_image(cluster.scratch / "stage" / "image", tags, "/quorate")
    names = names or list(SCENARIOS)
    failed = 0
    for name in names:
        try:
            SCENARIOS[name](cluster)
        except Exception:  # The remaining scenarios use other namespaces and can still run.
            failed += 1
            print(f"FAIL {name}\n{traceback.format_exc()[:4000]}")
            print(run("kubectl", "get", "pods,pvc", f"--namespace={name}"))
            print(run("kubectl", "events", f"--namespace={name}", "--types=Warning")[-3000:])
            # The kubelet deletes the logs of a pod with the pod.
            with suppress(OSError):
                shutil.copytree(cluster.logs / "pods", cluster.logs / f"failed-{name}")
            # The node has too little CPU for the requests of two installations.
            run("kubectl", "delete", "namespace", name)
    print(f"kubernetes scenarios with Helm {helm}: {len(names) - failed} passed, {failed} failed")
    return 1 if failed else 0


sys.exit(main())
