"""A DNS server that returns stale records, like a cluster's caching DNS.

Positive and negative responses are cached for 5 s. A real cluster caches them for 30 s, which
is how long the manifests wait between two pods.
"""

import socket
import struct
import threading
import time

CACHE_SECONDS = 5.0
TYPE_A, TYPE_ANY = 1, 255
NXDOMAIN = 3


class DnsServer:
    """Serves DNS on port 53 of one address until the process exits."""

    def __init__(self, host):
        self._records = {}
        self._cache = {}
        self._lock = threading.Lock()
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((host, 53))
        threading.Thread(target=self._serve, daemon=True).start()

    def set(self, name, addresses):
        """Sets a name's addresses, visible once its cache entry expires. An empty list removes it."""
        with self._lock:
            self._records[name] = list(addresses)

    def _resolve(self, name):
        now = time.monotonic()
        with self._lock:
            cached_at, addresses = self._cache.get(name, (0.0, None))
            if addresses is None or now - cached_at >= CACHE_SECONDS:
                cached_at, addresses = now, self._records.get(name, [])
                self._cache[name] = cached_at, addresses
        return addresses, max(1, int(CACHE_SECONDS - (now - cached_at)))

    def _serve(self):
        while True:
            query, client = self._socket.recvfrom(1500)
            try:
                self._socket.sendto(self._build_response(query), client)
            except (IndexError, OSError, UnicodeDecodeError, struct.error):
                continue  # A malformed query or an unreachable client.

    def _build_response(self, query):
        labels, offset = [], 12
        while query[offset]:
            labels.append(query[offset + 1 : offset + 1 + query[offset]].decode("ascii").lower())
            offset += 1 + query[offset]
        question = query[12 : offset + 5]
        (kind,) = struct.unpack("!H", query[offset + 1 : offset + 3])
        addresses, seconds = self._resolve(".".join(labels))
        code = 0 if addresses else NXDOMAIN
        matching = addresses if kind in (TYPE_A, TYPE_ANY) else []
        answers = b"".join(
            struct.pack("!HHHIH", 0xC00C, TYPE_A, 1, seconds, 4) + socket.inet_aton(address)
            for address in matching
        )
        flags = 0x8580 | code
        return query[:2] + struct.pack("!HHHHH", flags, 1, len(matching), 0, 0) + question + answers
