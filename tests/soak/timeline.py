"""The run's clock, active faults and violations."""

import os
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

TICK_SECONDS = 0.2
# A violation that is seen again within this time continues the earlier one.
EPISODE_GAP_SECONDS = 10


class Effect(Enum):
    """The guarantees that a fault suspends."""

    # Writes can fail, and listeners need not converge.
    NO_QUORUM = auto()


@dataclass
class Violation:
    check: str
    subject: str
    detail: str
    faults: str
    stamp: str
    first: float
    last: float

    def __str__(self) -> str:
        return f"{self.check} {self.subject}: {self.detail} [{self.faults}]"


class Timeline:
    def __init__(self, directory: Path) -> None:
        self.violations: list[Violation] = []
        self.scenario = "startup"
        self.stalled = 0.0
        self.is_over = threading.Event()
        self._events = (directory / "events.log").open("a", buffering=1)
        self._started = self._ticked = time.monotonic()
        self._lock = threading.RLock()
        self._active: list[tuple[str, tuple[Effect, ...]]] = []
        self._episodes: dict[tuple[str, str], Violation] = {}
        self._majority_since = 0.0
        self._healed_at = 0.0
        self.repeat(TICK_SECONDS, self.now)

    def elapsed(self) -> float:
        return time.monotonic() - self._started

    def now(self) -> float:
        """Returns the time for deadlines. It stands still while the test machine stalls."""
        with self._lock:
            now = time.monotonic()
            self.stalled += max(0.0, now - self._ticked - 2 * TICK_SECONDS)
            self._ticked = now
            return now - self._started - self.stalled

    def _stamp(self) -> str:
        return f"{time.strftime('%H:%M:%S', time.gmtime())} {self.elapsed():6.1f}s"

    def log(self, message: str) -> None:
        with self._lock:
            line = f"{self._stamp()} {message}"
            print(line)
            print(line, file=self._events)

    def violation(self, check: str, subject: object, detail: str) -> None:
        with self._lock:
            now = self.now()
            episode = self._episodes.get((check, str(subject)))
            if episode and now - episode.last < EPISODE_GAP_SECONDS:
                episode.last = now
                return
            active = ", ".join(name for name, _ in self._active)
            faults = f"{self.scenario}: {active or f'no fault for {now - self._healed_at:.0f} s'}"
            faults += f"; load average {os.getloadavg()[0]:.0f}"
            episode = Violation(check, str(subject), detail, faults, self._stamp(), now, now)
            self._episodes[check, str(subject)] = episode
            self.violations.append(episode)
            self.log(f"VIOLATION {episode}")

    @contextmanager
    def fault(self, name: str, *effects: Effect) -> Iterator[None]:
        with self._lock:
            self._active.append((name, effects))
            # The healthy majority may now consist of other nodes.
            self._majority_since = self.now()
        self.log(f"begin: {name}")
        try:
            yield
        finally:
            with self._lock:
                self._active.remove((name, effects))
                self._healed_at = self.now()
                if Effect.NO_QUORUM in effects:
                    self._majority_since = self._healed_at
            self.log(f"end: {name}")

    def _has(self, effect: Effect) -> bool:
        return any(effect in effects for _, effects in self._active)

    def healthy_seconds(self, since: float) -> float:
        """Returns for how long after `since` the current majority has been free of faults."""
        with self._lock:
            return 0.0 if self._has(Effect.NO_QUORUM) else self.now() - max(since, self._majority_since)

    def expect(self, check: str, subject: object, seconds: float, problem: Callable[[], object]) -> bool:
        """Waits until `problem` returns nothing, or records its last result as a violation."""
        deadline = self.now() + seconds
        while found := problem():
            if self.now() > deadline:
                self.violation(check, subject, f"after {seconds:.0f} s: {found}")
                return False
            time.sleep(0.5)
        return True

    @contextmanager
    def guard(self) -> Iterator[None]:
        """Turns an exception into a violation, so that the run fails but continues."""
        try:
            yield
        except Exception as error:
            self.violation("test-error", type(error).__name__, traceback.format_exc())

    def repeat(self, seconds: float, action: Callable[[], object]) -> None:
        def loop() -> None:
            while not self.is_over.wait(seconds):
                with self.guard():
                    action()

        threading.Thread(target=loop, daemon=True).start()
