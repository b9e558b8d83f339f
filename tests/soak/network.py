"""The test network: one namespace per node and per application, joined by a bridge."""

import os
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

PEER_PORT, HTTP_PORT, GRPC_PORT = 7848, 8848, 9848
RESET = "REJECT --reject-with tcp-reset"
TCP_ESTABLISHED = "01"


def run(line: str) -> str:
    return subprocess.run(line.split(), check=True, stdout=subprocess.PIPE, text=True).stdout


def set_up() -> None:
    if os.getpid() != 1:
        sys.exit("this test changes mounts and links: start it with tests/soak/run")
    # Namespace names are files under /run. A private mount keeps them off the host.
    run("mount -t tmpfs tmpfs /run")
    run("ip link set lo up")
    run("ip link add bridge type bridge")
    # Without an address of its own, the bridge would change it whenever a port is added.
    run("ip link set bridge address 02:00:00:00:00:01 up")
    run("ip addr add 10.78.0.254/24 dev bridge")


class Host:
    """A network namespace. Faults filter its input, so that senders get no local error."""

    def __init__(self, name: str, number: int) -> None:
        self.name = name
        self.ip = f"10.78.0.{number}"
        self.wrapper = ["nsenter", f"--net=/run/netns/{name}"]
        run(f"ip netns add {name}")
        run(f"ip link add v{number} type veth peer name eth0 netns {name}")
        run(f"ip link set v{number} master bridge up")
        for line in ("link set lo up", f"addr add {self.ip}/24 dev eth0", "link set eth0 up"):
            self.run(f"ip {line}")

    def __repr__(self) -> str:
        return self.name

    def run(self, line: str) -> str:
        return run(" ".join([*self.wrapper, line]))

    @contextmanager
    def filtering(self, sources: list["Host"], rule: str) -> Iterator[None]:
        """Applies an iptables rule to the TCP packets from these hosts."""
        rule = f"INPUT -s {','.join(source.ip for source in sources)} -p tcp {rule}"
        self.run(f"iptables -A {rule}")
        try:
            yield
        finally:
            self.run(f"iptables -D {rule}")

    @contextmanager
    def unplugged(self) -> Iterator[None]:
        """Drops all packets, including those that would close a killed process's connections."""
        for chain in ("INPUT", "OUTPUT"):
            self.run(f"iptables -I {chain} -j DROP")
        try:
            yield
        finally:
            for chain in ("INPUT", "OUTPUT"):
                self.run(f"iptables -D {chain} -j DROP")

    def matched_packets(self) -> Counter[str]:
        """Returns the number of packets that the current rules have matched, by source address."""
        packets: Counter[str] = Counter()
        for words in map(str.split, self.run("iptables -v -S INPUT").splitlines()):
            if "-s" in words:
                source = words[words.index("-s") + 1].removesuffix("/32")
                packets[source] += int(words[words.index("-c") + 1])
        return packets


def connections(pid: int) -> Counter[tuple[str, int]]:
    """Counts the established connections in a process's namespace, by remote address and port."""
    found: Counter[tuple[str, int]] = Counter()
    for table in ("tcp", "tcp6"):
        try:
            rows = Path(f"/proc/{pid}/net/{table}").read_text().splitlines()[1:]
        except OSError:  # The process has exited, or the kernel has no IPv6.
            continue
        for _, _, remote, state, *_ in map(str.split, rows):
            if state == TCP_ESTABLISHED:
                ip, port = remote.split(":")
                found[socket.inet_ntoa(int(ip[-8:], 16).to_bytes(4, sys.byteorder)), int(port, 16)] += 1
    return found
