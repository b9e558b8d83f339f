"""A one-node Kubernetes cluster: etcd, the control plane, containerd, a kubelet, kube-proxy and CoreDNS.

The caller provides private network, mount and PID namespaces, so the default ports and paths are free.
"""

import json
import os
import secrets
import subprocess
from pathlib import Path

from commands import apply, get, run, wait_for
from images import PAUSE, import_pause_image

NODE = "node"
NODE_ADDRESS = "10.244.0.1"
POD_NETWORK = "10.244.0.0/24"
SERVICE_NETWORK = "10.96.0.0/24"
DNS_TTL_SECONDS = 5
VOLUMES = 50

# The kubelet sets these for the whole kernel unless they already have the values that it expects.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def issue_certificate(directory: Path, names: str) -> None:
    """Writes ca.crt, and tls.crt and tls.key for the subject alternative names."""
    directory.mkdir()
    request = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2")
    run(*request, "-subj", "/CN=Test CA", "-keyout", directory / "ca.key", "-out", directory / "ca.crt")
    run(
        *request,
        *("-subj", "/CN=server", "-CA", directory / "ca.crt", "-CAkey", directory / "ca.key"),
        *("-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName={names}"),
        *("-keyout", directory / "tls.key", "-out", directory / "tls.crt"),
    )


def kubeconfig_for(cluster: dict[str, str], token: str) -> dict[str, object]:
    """Returns a kubeconfig with one context."""
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }


class Cluster:
    """Starts the components and points kubectl and Helm at them."""

    def __init__(self, scratch: Path, cgroup: str) -> None:
        self.scratch = scratch
        self.logs = scratch / "logs"
        self._cgroup = cgroup
        self._pki = scratch / "pki"
        self._kubeconfig = scratch / "kubeconfig"

    def start(self) -> None:
        """Returns once the node is ready to run pods."""
        self.logs.mkdir()
        self._isolate()
        self._start_control_plane()
        self._start_node()
        self._start_service_network()
        self._create_volumes()
        run("kubectl", "wait", "--for=condition=Ready", f"node/{NODE}", "--timeout=120s")
        wait_for("the default service account", lambda: get("serviceaccount", "default"))

    def spawn(self, *command: object) -> subprocess.Popen[bytes]:
        """Starts a background process with its own log file."""
        with open(self.logs / f"{command[0]}.log", "ab") as log:
            return subprocess.Popen([str(word) for word in command], stdout=log, stderr=log)

    def write(self, name: str, content: object) -> Path:
        """Writes a file, as JSON unless the content is a string, and returns its path."""
        path = self.scratch / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def _isolate(self) -> None:
        run("hostname", NODE)
        run("mount", "--make-rshared", "/")
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        for target, source in (("/var/lib", self.scratch / "lib"), ("/var/log", self.logs)):
            source.mkdir(exist_ok=True)
            run("mount", "--bind", source, target)
        for name, value in KERNEL_SETTINGS.items():
            run("mount", "--bind", self.write(f"sysctl/{Path(name).name}", str(value)), f"/proc/sys/{name}")
        run("ip", "link", "set", "lo", "up")
        # A bridge without a fixed MAC address changes it when pods come and go.
        run("ip", "link", "add", "cni0", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", f"{NODE_ADDRESS}/24", "dev", "cni0")
        run("ip", "link", "set", "cni0", "up")
        run("ip", "route", "add", SERVICE_NETWORK, "dev", "cni0")

    def _start_control_plane(self) -> None:
        issue_certificate(self._pki, f"IP:{NODE_ADDRESS},IP:10.96.0.1")
        ca, key = self._pki / "ca.crt", self._pki / "tls.key"
        token = secrets.token_hex(16)
        server = {"server": f"https://{NODE_ADDRESS}:6443", "certificate-authority": str(ca)}
        self.write("kubeconfig", kubeconfig_for(server, token)).chmod(0o600)
        os.environ["KUBECONFIG"] = str(self._kubeconfig)
        self.spawn("etcd", "--data-dir=/run/etcd")
        self.spawn(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={NODE_ADDRESS}",
            f"--service-cluster-ip-range={SERVICE_NETWORK}",
            f"--tls-cert-file={self._pki / 'tls.crt'}",
            f"--tls-private-key-file={key}",
            f"--token-auth-file={self.write('tokens.csv', f'{token},admin,admin,system:masters')}",
            "--authorization-mode=RBAC",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--kubelet-preferred-address-types=InternalIP",
        )
        wait_for("the API server", lambda: run("kubectl", "get", "--raw=/readyz"))
        common = (f"--kubeconfig={self._kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.spawn("kube-scheduler", *common)
        volume_plugins = f"--flex-volume-plugin-dir={self.scratch / 'plugins'}"
        self.spawn("kube-controller-manager", *common, f"--root-ca-file={ca}", volume_plugins)

    def _start_node(self) -> None:
        addresses = {"type": "host-local", "subnet": POD_NETWORK, "routes": [{"dst": "0.0.0.0/0"}]}
        bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "hairpinMode": True, "ipam": addresses}
        network = self.write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
        runtime = f"""
            version = 2
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{PAUSE}"
            restrict_oom_score_adj = true
            disable_apparmor = true
            cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{network.parent}" }}
        """
        self.spawn("containerd", f"--config={self.write('containerd.toml', runtime)}")
        wait_for("containerd", lambda: run("ctr", "version"))
        import_pause_image(self.scratch)
        root = Path("/sys/fs/cgroup")
        for hierarchy in [root] if (root / "cgroup.controllers").exists() else root.iterdir():
            (hierarchy / self._cgroup).mkdir(exist_ok=True)
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "cgroupRoot": f"/{self._cgroup}",
            "clusterDNS": [NODE_ADDRESS],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "failSwapOn": False,
            "protectKernelDefaults": True,
            "volumePluginDir": str(self.scratch / "plugins"),
            # Images cannot be pulled again, so a nearly full disk must not remove them.
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"nodefs.available": "1Mi"},
        }
        config = self.write("kubelet.json", kubelet)
        self.spawn("kubelet", f"--config={config}", f"--kubeconfig={self._kubeconfig}", f"--node-ip={NODE_ADDRESS}")

    def _start_service_network(self) -> None:
        # With the last flag, kube-proxy leaves the kernel's global connection tracking limit alone.
        self.spawn("kube-proxy", f"--kubeconfig={self._kubeconfig}", "--masquerade-all", "--conntrack-max-per-core=0")
        corefile = f""".:53 {{
            bind {NODE_ADDRESS}
            kubernetes cluster.local {{
                kubeconfig {self._kubeconfig}
                ttl {DNS_TTL_SECONDS}
            }}
            cache {DNS_TTL_SECONDS}
        }}"""
        self.spawn("coredns", "-conf", self.write("Corefile", corefile))

    def _create_volumes(self) -> None:
        """Creates empty local volumes. A released volume is never bound again."""
        this_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}]}
        volumes = []
        for number in range(VOLUMES):
            path = self.scratch / "volumes" / str(number)
            path.mkdir(parents=True)
            spec = {
                "capacity": {"storage": "10Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": str(path)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [this_node]}},
            }
            metadata = {"name": f"volume-{number}"}
            volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
        apply(*volumes)
