"""Simulated pods and cluster network.

Each pod has a network namespace, a read-only copy of the image, a volume, and the manifest's
probes and shutdown sequence. A bridge, a DNS server and an endpoint list replace the cluster.
"""

import collections
import http.client
import os
import shutil
import subprocess
import threading
import time

BRIDGE = "10.77.0.1"
# Propagation delay of changes to a Service's endpoints.
PROPAGATION_SECONDS = 0.5


def run(*command):
    """Runs a command that must succeed."""
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


class Network:
    """The bridge, the address pool and the ready endpoints. Released addresses are soon reused."""

    DOMAIN = "default.svc.cluster.local"

    def __init__(self, dns, spare_addresses):
        self.dns = dns
        self._lock = threading.Lock()
        self._free = collections.deque(f"10.77.0.{10 + n}" for n in range(spare_addresses))
        self._ready = {}
        self._pods = {}

    @staticmethod
    def make_bridge():
        """Creates the bridge in this process's network namespace."""
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "pods", "type", "bridge")
        run("ip", "address", "add", f"{BRIDGE}/24", "dev", "pods")
        run("ip", "link", "set", "pods", "up")
        os.makedirs("/run/netns", exist_ok=True)
        run("mount", "-t", "tmpfs", "none", "/run/netns")

    def allocate(self):
        """Allocates the address that has been free the longest."""
        with self._lock:
            return self._free.popleft()

    def release(self, address):
        """Returns a deleted pod's address to the pool."""
        with self._lock:
            self._free.append(address)

    def add_addresses(self, count):
        """Adds addresses to the pool."""
        with self._lock:
            self._free.extend(f"10.77.0.{100 + n}" for n in range(count))

    def publish(self, pod, address):
        """Publishes a pod's address in DNS, or removes it if the address is None."""
        self._after_propagation(self._publish, pod, address)

    def _publish(self, pod, address):
        with self._lock:
            self._pods[pod] = address
            addresses = [it for it in self._pods.values() if it]
        self.dns.set(f"{pod}.quorate-peers.{self.DOMAIN}", [address] if address else [])
        self.dns.set(f"quorate-peers.{self.DOMAIN}", addresses)

    def set_ready(self, pod, address):
        """Adds a pod to the client Service, or removes it if the address is None."""
        self._after_propagation(self._set_ready, pod, address)

    def _set_ready(self, pod, address):
        with self._lock:
            self._ready[pod] = address
        self.dns.set(f"quorate.{self.DOMAIN}", self.endpoints())

    def endpoints(self):
        """Returns the addresses of the ready pods, as currently visible to clients."""
        with self._lock:
            return [address for address in self._ready.values() if address]

    @staticmethod
    def _after_propagation(action, *arguments):
        timer = threading.Timer(PROPAGATION_SECONDS, action, arguments)
        timer.daemon = True
        timer.start()


class Pod:
    """One pod of the StatefulSet. Only its volume survives a restart."""

    def __init__(self, manifest, network, scratch, name):
        self.manifest, self.network, self.name = manifest, network, name
        self.scratch = scratch
        self.volume = f"{scratch}/volumes/{name}"
        self.log_path = f"{scratch}/logs/{name}.log"
        self.address = None
        self.process = None
        self.is_ready = threading.Event()
        self.ready_since = None
        self.probe_failures = []
        self._generation = 0
        self._stop_probes = None

    # --- start ---------------------------------------------------------------------------------

    def start(self):
        """Starts the node in a new network namespace with a new address."""
        self._generation += 1
        self.address = self.network.allocate()
        self._make_volume()
        self._make_network()
        self.process = self._spawn()
        self.network.publish(self.name, self.address)
        self._stop_probes = threading.Event()
        threading.Thread(target=self._run_probes, args=(self._stop_probes,), daemon=True).start()

    @property
    def namespace(self):
        """The name of the pod's network namespace."""
        return f"{self.name}-{self._generation}"

    def _make_volume(self):
        if os.path.isdir(self.volume):
            return
        # Mimic a new file system: owned by root, group-writable, and containing lost+found.
        os.makedirs(f"{self.volume}/lost+found")
        os.chmod(f"{self.volume}/lost+found", 0o700)
        os.chown(self.volume, 0, self.manifest.group)
        os.chmod(self.volume, 0o2775)

    def _make_network(self):
        namespace, link = self.namespace, f"veth-{self.name[-1]}"
        last = int(self.address.rsplit(".", 1)[1])
        run("ip", "netns", "add", namespace)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", namespace)
        run("ip", "link", "set", link, "master", "pods", "up")
        inside = ("ip", "-n", namespace)
        # Derive the MAC address from the IP address, so that ARP caches stay valid.
        run(*inside, "link", "set", "eth0", "address", f"02:00:0a:4d:00:{last:02x}")
        run(*inside, "address", "add", f"{self.address}/24", "dev", "eth0")
        run(*inside, "link", "set", "lo", "up")
        run(*inside, "link", "set", "eth0", "up")

    def _spawn(self):
        root = f"{self.scratch}/roots/{self.name}"
        os.makedirs(root, exist_ok=True)
        image = f"{self.scratch}/stage/image"
        mounts = self.manifest.mounts
        secret_mount = os.path.dirname(self.manifest.secret_file())
        assert mounts["cluster-secret"] == secret_mount, secret_mount
        sources = {
            self.volume: mounts["data"],
            f"{self.scratch}/settings": mounts["settings"],
            f"{self.scratch}/secret": mounts["cluster-secret"],
            f"{self.scratch}/resolv.conf": "/etc/resolv.conf",
            f"{self.scratch}/hosts": "/etc/hosts",
            "/dev": "/dev",
        }
        lines = ["set -e", f"mount --bind {image} {root}", f"mount -o remount,bind,ro {root}"]
        lines += [f"mount --rbind {source} {root}{target}" for source, target in sources.items()]
        lines += [f"mount -t proc none {root}/proc", 'exec "$@"']
        user, group = self.manifest.user, self.manifest.group
        command = ["ip", "netns", "exec", self.namespace, "unshare", "--mount"]
        command += ["sh", "-c", "\n".join(lines), "sh"]
        command += ["chroot", f"--userspec={user}:{group}", f"--groups={group}", root, "/quorate"]
        with open(self.log_path, "ab") as log:
            log.write(f"--- {self.namespace} at {self.address}\n".encode())
            log.flush()
            environment = self.manifest.environment(self.name)
            path = {"PATH": os.environ["PATH"]}
            return subprocess.Popen(
                command + self.manifest.arguments, env=environment | path, stdout=log, stderr=log
            )

    def exec(self, *command, timeout=60):
        """Runs a command in the pod and returns (exit code, stdout, stderr)."""
        root = f"{self.scratch}/roots/{self.name}"
        user, group = self.manifest.user, self.manifest.group
        inside = ["nsenter", f"--target={self.process.pid}", "--net", "--mount"]
        inside += ["chroot", f"--userspec={user}:{group}", f"--groups={group}", root]
        environment = self.manifest.environment(self.name) | {"PATH": os.environ["PATH"]}
        done = subprocess.run(
            inside + list(command),
            check=False,
            env=environment,
            capture_output=True,
            text=True,
            timeout=timeout,
        )
        return done.returncode, done.stdout, done.stderr

    # --- probes --------------------------------------------------------------------------------

    def _get(self, path, port, timeout):
        connection = http.client.HTTPConnection(self.address, port, timeout=timeout)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def probe(self, name):
        """Runs the named probe once and returns the HTTP status, or None if the request fails."""
        path, port, _, timeout, _ = self.manifest.probe(name)
        return self._get(path, port, timeout)

    def _run_probes(self, stopped):
        """Runs the probes like the kubelet, and records liveness failures that reach the
        threshold.
        """
        _, _, period, _, failure_threshold = self.manifest.probe("startup")
        for _ in range(failure_threshold):
            if self.probe("startup") == 200 or stopped.wait(period):
                break
        due = {"readiness": time.monotonic(), "liveness": time.monotonic()}
        failures = {"readiness": 0, "liveness": 0}
        while not stopped.is_set():
            for name, at in due.items():
                _, _, period, _, failure_threshold = self.manifest.probe(name)
                if time.monotonic() < at:
                    continue
                due[name] += period
                failures[name] = 0 if self.probe(name) == 200 else failures[name] + 1
                if stopped.is_set():
                    return
                if name == "readiness":
                    self._update_readiness(failures[name], failure_threshold)
                elif failures[name] == failure_threshold:
                    self.probe_failures.append(f"{self.namespace}: liveness failed {failure_threshold} times")
            stopped.wait(0.2)

    def _update_readiness(self, failures, failure_threshold):
        if failures == 0 and not self.is_ready.is_set():
            self.ready_since = time.monotonic()
            self.is_ready.set()
            self.network.set_ready(self.name, self.address)
        elif failures >= failure_threshold and self.is_ready.is_set():
            self.is_ready.clear()
            self.network.set_ready(self.name, None)

    # --- stop ----------------------------------------------------------------------------------

    def stop(self):
        """Stops the pod like the kubelet: endpoint removal, preStop, SIGTERM, then SIGKILL.

        Returns (preStop seconds, SIGTERM seconds, exit code, preStop error).
        """
        started = time.monotonic()
        self._remove_endpoint()
        code, out, err = self.exec(*self.manifest.pre_stop, timeout=self.manifest.grace)
        error_text = "" if code == 0 else f"exit {code}: {out}{err}".strip()
        sigterm_at = time.monotonic()
        self.process.terminate()
        try:
            code = self.process.wait(self.manifest.grace - (sigterm_at - started))
        except subprocess.TimeoutExpired:
            self.process.kill()
            code = self.process.wait()
        ended = time.monotonic()
        self._remove_network()
        return sigterm_at - started, ended - sigterm_at, code, error_text

    def fail_machine(self):
        """Disconnects and kills the pod, as if its machine had failed."""
        self._remove_endpoint()
        run("ip", "link", "delete", f"veth-{self.name[-1]}")
        self.process.kill()
        self.process.wait()
        self._remove_network()

    def _remove_endpoint(self):
        self._stop_probes.set()
        self.is_ready.clear()
        self.network.set_ready(self.name, None)

    def _remove_network(self):
        run("ip", "netns", "delete", self.namespace)
        # Deleting the namespace also removes the link, but asynchronously.
        link = f"veth-{self.name[-1]}"
        subprocess.run(["ip", "link", "delete", link], check=False, stderr=subprocess.DEVNULL)
        self.network.publish(self.name, None)
        self.network.release(self.address)
        self.address = None

    def delete_volume(self):
        """Deletes the volume claim. The next start gets an empty volume."""
        shutil.rmtree(self.volume)
