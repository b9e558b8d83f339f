"""Checks that the rendered chart is equivalent to the plain manifests.

    compare.py RENDERED PLAIN...

Prints every field that differs, and exits with 1 if there is any. Ignores only the hooks, the
labels that identify the chart and its annotations for upgrades.
"""

import sys

import yaml

CHART_LABELS = ("helm.sh/chart", "app.kubernetes.io/managed-by", "app.kubernetes.io/version")
CHART_ANNOTATIONS = ("checksum/settings", "quorate/replicas")


def without_chart(value):
    """Returns the value without the chart's labels and annotations."""
    if isinstance(value, list):
        return [without_chart(item) for item in value]
    if not isinstance(value, dict):
        return value
    stripped = {key: without_chart(item) for key, item in value.items()}
    labels, annotations = stripped.get("labels"), stripped.get("annotations")
    if isinstance(labels, dict):
        stripped["labels"] = {key: item for key, item in labels.items() if key not in CHART_LABELS}
    if isinstance(annotations, dict):
        for key in CHART_ANNOTATIONS:
            annotations.pop(key, None)
        if not annotations:
            del stripped["annotations"]
    return stripped


def read(paths):
    """Returns the resources in the files, keyed by kind and name."""
    found = {}
    for path in paths:
        with open(path, encoding="utf-8") as file:
            for resource in filter(None, yaml.safe_load_all(file)):
                if "helm.sh/hook" in resource["metadata"].get("annotations", {}):
                    continue
                name = f"{resource['kind']}/{resource['metadata']['name']}"
                if name in found:
                    sys.exit(f"{path}: {name} is defined twice")
                found[name] = without_chart(resource)
    return found


def differences(where, one, other):
    """Yields a description of every field in which the two values differ."""
    if isinstance(one, dict) and isinstance(other, dict):
        for key in sorted(one.keys() | other.keys()):
            yield from differences(f"{where}.{key}", one.get(key), other.get(key))
    elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for index, (left, right) in enumerate(zip(one, other)):
            yield from differences(f"{where}[{index}]", left, right)
    elif one != other:
        yield f"{where.replace(' .', ' ', 1)}: {one!r} in the chart, {other!r} in the manifests"


def main():
    rendered, plain = read(sys.argv[1:2]), read(sys.argv[2:])
    found = []
    for name in sorted(rendered.keys() | plain.keys()):
        found += differences(f"{name} ", rendered.get(name), plain.get(name))
    print("\n".join(found) or f"{len(plain)} resources, no difference")
    sys.exit(1 if found else 0)


main()
