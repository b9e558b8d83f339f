"""Client load that records acknowledged writes.

Writes are retried only as docs/reference/guarantees.md allows: immediately if nothing was sent or
written, and after a read if the outcome is unknown.
"""

import hashlib
import http.client
import json
import random
import threading
import time
import urllib.parse

DEADLINE_SECONDS = 5.0
# Connect timeout. A deleted pod's address stays in the endpoint list briefly and is unresponsive.
CONNECT_SECONDS = 1.0
# Long-poll timeout. A node holds a poll for 10 s, and a lost machine never responds.
POLL_SECONDS = 15.0
NOTIFY_SECONDS = POLL_SECONDS + DEADLINE_SECONDS
CONFIGS = "/nacos/v1/cs/configs"


# Authentication headers, set once a user exists.
IDENTITY: dict[str, str] = {}


def request(address, method, path, pairs, timeout, headers=None):
    """Sends one request on a new connection and returns (status, body)."""
    connection = http.client.HTTPConnection(address, 8848, timeout=min(timeout, CONNECT_SECONDS))
    try:
        connection.connect()
        connection.sock.settimeout(timeout)
        text = urllib.parse.urlencode(pairs)
        if method == "POST":
            form = {"Content-Type": "application/x-www-form-urlencoded"}
            connection.request(method, path, text, form | IDENTITY | (headers or {}))
        else:
            connection.request(method, f"{path}?{text}", headers=IDENTITY | (headers or {}))
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def key(data_id):
    """Returns the request parameters that identify a config."""
    return {"dataId": data_id, "group": "DEFAULT_GROUP"}


class Load:
    """Writers with one key each, and one listener on a key that changes every second."""

    def __init__(self, network, writers=6, pause=0.02):
        self.network = network
        self._lock = threading.Lock()
        self._stop = threading.Event()
        self.acknowledged = {}
        self.failures = []
        self.latencies = []
        self.retries = {}
        self.received = {}
        self._has_received = threading.Condition()
        self._stop_listening = threading.Event()
        self._writers = [
            threading.Thread(target=self._write, args=(f"writer-{n}", pause)) for n in range(writers)
        ]
        self._writers.append(threading.Thread(target=self._write, args=("slow", 1.0)))
        # A daemon thread, so that shutdown does not wait for its last long poll.
        self._listener = threading.Thread(target=self._listen, daemon=True)

    def start(self):
        """Starts the writer and listener threads."""
        for thread in [*self._writers, self._listener]:
            thread.start()

    def stop(self):
        """Waits for the writers to finish and for the listener to receive the last change."""
        time.sleep(2 * DEADLINE_SECONDS if self.failures else 1)
        self._stop.set()
        for thread in self._writers:
            thread.join(40)
        with self._has_received:
            self._has_received.wait_for(lambda: self.acknowledged.get("slow") in self.received, NOTIFY_SECONDS)
        self._stop_listening.set()

    def _pick_endpoint(self, excluded=None):
        endpoints = self.network.endpoints()
        others = [it for it in endpoints if it != excluded] or endpoints
        return random.choice(others) if others else None

    def _count_retry(self, reason):
        with self._lock:
            self.retries[reason] = self.retries.get(reason, 0) + 1

    def _write(self, data_id, pause):
        """Publishes 1, 2, 3 and so on, each within the deadline."""
        number = 0
        while not self._stop.wait(pause):
            number += 1
            content = f"{data_id} {number}"
            started = time.monotonic()
            last = self._publish(data_id, content, started + DEADLINE_SECONDS)
            elapsed = time.monotonic() - started
            with self._lock:
                self.latencies.append(elapsed)
                if last is None:
                    self.acknowledged[data_id] = content
                else:
                    self.failures.append(f"{content} after {elapsed:.2f}s: {last}")

    def _publish(self, data_id, content, deadline):
        """Returns None on success, or the last error once the deadline has passed."""
        address, reason = None, "no endpoint"
        while (left := deadline - time.monotonic()) > 0:
            address = self._pick_endpoint(excluded=address)
            if address is None:
                time.sleep(0.05)
                continue
            outcome, reason = self._publish_once(address, data_id, content, left)
            if outcome == "done":
                return None
            self._count_retry(reason)
            if outcome == "unknown" and self._is_stored(data_id, content, deadline):
                return None
        return reason

    @staticmethod
    def _publish_once(address, data_id, content, left):
        """Publishes once. Returns "done", "unwritten" or "unknown", and the error text."""
        pairs = key(data_id) | {"content": content}
        connection = http.client.HTTPConnection(address, 8848, timeout=min(left, CONNECT_SECONDS))
        try:
            connection.connect()
        except OSError as error:
            return "unwritten", f"connect: {error}"
        try:
            # A lost machine never responds, so leave time to try another node.
            connection.sock.settimeout(min(left, 2.5))
            form = {"Content-Type": "application/x-www-form-urlencoded"}
            connection.request("POST", CONFIGS, urllib.parse.urlencode(pairs), form | IDENTITY)
            response = connection.getresponse()
            status, body = response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return "unknown", f"aborted: {type(error).__name__}"
        finally:
            connection.close()
        if (status, body) == (200, "true"):
            return "done", ""
        error_text = f"{status} {body.split(', key=')[0]}"
        return ("unwritten" if "no leader" in body else "unknown"), error_text

    def _is_stored(self, data_id, content, deadline):
        """Returns whether a linearizable read returns the content."""
        while (left := deadline - time.monotonic()) > 0:
            address = self._pick_endpoint()
            if address is None:
                time.sleep(0.05)
                continue
            try:
                pairs = key(data_id) | {"consistency": "linearizable"}
                status, body = request(address, "GET", CONFIGS, pairs, min(left, 1.0))
            except (OSError, http.client.HTTPException):
                continue
            if status in (200, 404):
                return body == content
        return False

    def _listen(self):
        """Long-polls one key and reads it after each change, until stopped."""
        content = ""
        while not self._stop_listening.is_set():
            address = self._pick_endpoint()
            if address is None:
                time.sleep(0.05)
                continue
            md5 = hashlib.md5(content.encode()).hexdigest() if content else ""
            form = {"Listening-Configs": f"slow\x02DEFAULT_GROUP\x02{md5}\x01"}
            try:
                wait = {"Long-Pulling-Timeout": "10000"}
                status, body = request(address, "POST", f"{CONFIGS}/listener", form, POLL_SECONDS, wait)
                if status == 200 and body.strip():
                    status, body = request(address, "GET", CONFIGS, key("slow"), 5)
                    if status == 200:
                        content = body
                        with self._has_received:
                            self.received[content] = time.monotonic()
                            self._has_received.notify_all()
            except (OSError, http.client.HTTPException) as error:
                self._count_retry(f"poll: {type(error).__name__}")
                time.sleep(0.05)

    def report(self):
        """Returns a one-line summary of the load."""
        times = sorted(self.latencies)
        at = lambda quantile: times[min(len(times) - 1, int(quantile * len(times)))] if times else 0.0
        return (
            f"{len(times)} writes, p50 {at(0.5) * 1000:.1f} ms, p99 {at(0.99) * 1000:.0f} ms, "
            f"max {at(1.0) * 1000:.0f} ms; {len(self.received)} changes received; "
            f"retries: {json.dumps(self.retries, sort_keys=True)}"
        )
