"""A fake kubectl for deploy/kubernetes/restart.sh that simulates a StatefulSet of three pods.

Usage: kubectl.py STATE COMMAND...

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


def end(error_text="", code=0):
    """Saves the state, prints the output and exits."""
    with open(path, "w", encoding="utf-8") as kept:
        json.dump(pods, kept)
    print(error_text, end="")
    sys.exit(code)


for pod in pods.values():
    if pod["away"]:
        pod["away"] -= 1
        if pod["away"] == 0:
            pod.update(uid=pod["uid"] + 1, revision="new")
missing = [name for name, pod in pods.items() if pod["away"]]

if command[0] == "create":
    name = command[1].split("/")[-2]
    sys.stdin.read()
    if set(missing) - {name}:
        print("Cannot evict pod: it would violate the pod's disruption budget.", file=sys.stderr)
        end(code=1)
    pods[name]["away"] = 3
    with open(f"{path}.log", "a", encoding="utf-8") as log:
        log.write(name + "\n")
    end()
_, kind, name, field = command
field = field.removeprefix("jsonpath={").removesuffix("}")
if kind == "statefulset":
    end({
        ".spec.replicas": len(pods),
        ".status.updateRevision": "new",
        ".metadata.namespace": "here",
        ".status.availableReplicas": len(pods) - len(missing),
        ".status.readyReplicas": len(pods) - len(missing),
        ".status.observedGeneration": 2,
        ".metadata.generation": 2,
    }[field])
pod = pods[name]
end({
    ".metadata.uid": pod["uid"],
    ".metadata.labels.controller-revision-hash": pod["revision"],
    '.status.conditions[?(@.type=="Ready")].status': str(not pod["away"]),
}[field])
