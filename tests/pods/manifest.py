"""Reads a pod's environment, probes and preStop hook from the StatefulSet manifest."""

import re

import yaml


class Manifest:
    """The pod specification in the plain Kubernetes manifests."""

    NAMESPACE = "default"

    def __init__(self, path):
        with open(path, encoding="utf-8") as file:
            found = {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(file) if it}
        self.set = found["StatefulSet", "quorate"]["spec"]
        self.settings = found["ConfigMap", "quorate"]["data"]["quorate.toml"]
        self.pod = self.set["template"]["spec"]
        (self.container,) = self.pod["containers"]
        self.service = self.set["serviceName"]
        self.user = self.pod["securityContext"]["runAsUser"]
        self.group = self.pod["securityContext"]["fsGroup"]
        self.grace = self.pod["terminationGracePeriodSeconds"]
        self.mounts = {it["name"]: it["mountPath"] for it in self.container["volumeMounts"]}
        self.arguments = self.container["args"]
        self.pre_stop = self.container["lifecycle"]["preStop"]["exec"]["command"]

    def probe(self, name):
        """Returns (path, port, period, timeout, failure threshold) of the named probe."""
        probe = self.container[f"{name}Probe"]
        ports = {it["name"]: it["containerPort"] for it in self.container["ports"]}
        port = ports[probe["httpGet"]["port"]]
        path = probe["httpGet"]["path"]
        return path, port, probe["periodSeconds"], probe["timeoutSeconds"], probe["failureThreshold"]

    def environment(self, pod):
        """Returns a pod's environment variables, with $(NAME) expanded as the kubelet does."""
        fields = {"metadata.name": pod, "metadata.namespace": self.NAMESPACE}
        found = {}
        for variable in self.container["env"]:
            if "valueFrom" in variable:
                value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                expand = lambda match: found.get(match[1], match[0])
                value = re.sub(r"\$\(([A-Za-z0-9_]+)\)", expand, variable["value"])
            found[variable["name"]] = value
        return found

    def secret_file(self):
        """Returns the path of the cluster secret inside the pod."""
        return self.environment("")["QUORATE_CLUSTER_SECRET_FILE"]

    def address(self, pod):
        """Returns the pod's advertised peer address."""
        return self.environment(pod)["QUORATE_ADVERTISE"]
