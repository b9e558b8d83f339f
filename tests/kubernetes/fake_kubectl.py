"""A fake kubectl for deploy/kubernetes/restart.sh that simulates a StatefulSet of three pods.

Usage: fake_kubectl.py STATE COMMAND...

The file STATE stores the pods between calls. An evicted pod returns with the new revision on
the third call. As with the PodDisruptionBudget, an eviction is rejected while another pod is
missing. Each eviction is appended to STATE.log.
"""

import json
import sys

path, *command = sys.argv[1:]
with open(path, encoding="utf-8") as file:
    pods = json.load(file)
command = [word for word in command if not word.startswith("--")]


def finish(output="", code=0):
    """Saves the state, prints the output and exits."""
    with open(path, "w", encoding="utf-8") as state:
        json.dump(pods, state)
    print(output, end="")
    sys.exit(code)


for pod in pods.values():
    if pod["calls_until_ready"]:
        pod["calls_until_ready"] -= 1
        if pod["calls_until_ready"] == 0:
            pod.update(uid=pod["uid"] + 1, revision="new")
missing = [name for name, pod in pods.items() if pod["calls_until_ready"]]

if command[0] == "create":
    name = command[1].split("/")[-2]
    sys.stdin.read()
    if set(missing) - {name}:
        print("Cannot evict pod: it would violate the pod's disruption budget.", file=sys.stderr)
        finish(code=1)
    pods[name]["calls_until_ready"] = 3
    with open(f"{path}.log", "a", encoding="utf-8") as log:
        log.write(name + "\n")
    finish()
_, kind, name, field = command
field = field.removeprefix("jsonpath={").removesuffix("}")
if kind == "statefulset":
    finish({
        ".spec.replicas": len(pods),
        ".status.updateRevision": "new",
        ".metadata.namespace": "here",
        ".status.availableReplicas": len(pods) - len(missing),
        ".status.readyReplicas": len(pods) - len(missing),
        ".status.observedGeneration": 2,
        ".metadata.generation": 2,
    }[field])
pod = pods[name]
finish({
    ".metadata.uid": pod["uid"],
    ".metadata.labels.controller-revision-hash": pod["revision"],
    '.status.conditions[?(@.type=="Ready")].status': str(not pod["calls_until_ready"]),
}[field])
