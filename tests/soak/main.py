"""Runs real SDK clients against three nodes under faults. See README.md in this directory."""

import argparse
import os
import random
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import checks
import faults
import network
from cluster import Cluster
from faults import FAULTS, GROUPS, Scenario
from fleet import SDKS, Fleet
from resources import Resources
from timeline import Timeline
from writer import Writer

PROGRESS_SECONDS = 60


def parse_arguments() -> argparse.Namespace:
    groups = "\n".join(f"  {name}: {' '.join(group)}" for name, group in GROUPS.items())
    parser = argparse.ArgumentParser(
        prog="tests/soak/run",
        description=__doc__,
        epilog=f"groups and their faults:\n{groups}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("faults", nargs="*", metavar="FAULT", help="faults or groups to run, in order")
    parser.add_argument("--soak", type=int, metavar="SECONDS", help="run random faults and check resource use")
    parser.add_argument("--seed", type=int, default=os.environ.get("QUORATE_SEED", random.randrange(1 << 32)))
    parser.add_argument("--sdk", action="append", choices=SDKS, help="SDK to run; repeatable (default: all)")
    parser.add_argument("--logs", type=Path, help="new directory for logs and samples (default: a temporary one)")
    parser.add_argument("--binary", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--tools", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    arguments.faults = [name for given in arguments.faults for name in GROUPS.get(given, [given])]
    if unknown := set(arguments.faults) - FAULTS.keys():
        parser.error(f"unknown faults {sorted(unknown)}; choose from:\n{groups}")
    if bool(arguments.faults) == bool(arguments.soak):
        parser.error("name either faults or --soak")
    arguments.uses_service = any(name in faults.SERVICE for name in arguments.faults)
    if arguments.uses_service and set(arguments.faults) - faults.SERVICE.keys():
        parser.error("the faults of the group service need a run of their own")
    return arguments


def cpu_seconds() -> float:
    """Returns the CPU time of all processes in the test's PID namespace, including ended ones."""
    ticks = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            ticks += sum(map(int, path.read_text().rpartition(")")[2].split()[11:15]))
        except OSError:  # The process has just ended.
            continue
    return ticks / os.sysconf("SC_CLK_TCK")


class Run:
    def __init__(self, arguments: argparse.Namespace, timeline: Timeline, directory: Path) -> None:
        self.timeline = timeline
        self.rng = random.Random(arguments.seed)
        self.done: Counter[str] = Counter()
        self.cluster = Cluster(timeline, arguments.binary, directory)
        self.writer = Writer(self.cluster)
        sdks = arguments.sdk or list(SDKS)
        self.fleet = Fleet(
            self.cluster, self.writer, sdks, arguments.tools, directory, uses_service=arguments.uses_service
        )
        checks.udp_pushes_arrive(self.fleet)
        self.checkers = [checks.NodeChecker(self.fleet, node) for node in self.cluster.nodes]
        self.resources = Resources(self.fleet, directory)
        self.started, self._startup_cpu = timeline.elapsed(), cpu_seconds()
        timeline.repeat(PROGRESS_SECONDS, self.report_progress)
        timeline.repeat(1800, self.cluster.log_in)

    def report_progress(self) -> None:
        cores = (cpu_seconds() - self._startup_cpu) / (self.timeline.elapsed() - self.started)
        # Behind the Service, an application's sockets do not show the node.
        connections = "" if self.fleet.kubernetes else f", gRPC connections {self.fleet.grpc_connections()}"
        self.timeline.log(
            f"progress: {len(self.timeline.violations)} violations, {self.done.total()} faults, "
            f"{self.writer.count} writes, {self.fleet.notifications} notifications, "
            f"{sum(checker.lists for checker in self.checkers)} lists{connections}; "
            f"{self.resources}; {cores:.2f} cores, stalled {self.timeline.stalled:.0f} s"
        )

    def inject(self, name: str) -> None:
        self.timeline.scenario = name
        self.timeline.log(f"=== {name}")
        with self.timeline.guard():
            FAULTS[name].inject(Scenario(self.fleet, random.Random(self.rng.random()), FAULTS[name].seconds))
        with self.timeline.guard():
            checks.recovered(self.fleet)
        self.done[name] += 1

    def soak(self, seconds: int) -> None:
        end = self.started + seconds
        # These faults restart every node, so they come first. n0 then runs until the end.
        for name in (self.rng.choice(list(faults.LOST_TAIL)), *faults.FULL_RESTARTS):
            self.inject(name)
        steady_since = self.timeline.elapsed()
        names = [*faults.LONG, *faults.LINKS, *faults.CRASHES, *faults.LOG_DAMAGE, *faults.SECOND_FAULTS]
        while self.timeline.elapsed() < end:
            for name in self.rng.sample(names, len(names)):
                if self.timeline.elapsed() + FAULTS[name].seconds < end:
                    self.inject(name)
            # The first round has covered the long form of these faults.
            names += [name for name in faults.SHORT if name not in names]
            time.sleep(1)
        self.timeline.scenario = "end"
        self.resources.check(self.cluster.nodes[0], steady_since)

    def finish(self) -> None:
        self.timeline.scenario = "end"
        checks.logs_are_clean(self.fleet)
        for checker in self.checkers:
            if not checker.lists:
                self.timeline.violation("test-error", checker.node, "no instance list was checked")
        self.report_progress()
        self.timeline.log(f"faults: {dict(self.done)}")
        for node in self.cluster.nodes:
            files = network.run(f"find {node.data} -ignore_readdir_race -type f -printf %k\\t%P\\n")
            node.log.with_suffix(".files").write_text(files)


def main() -> int:
    arguments = parse_arguments()
    # The first process of a PID namespace ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    network.set_up()
    if arguments.logs:
        arguments.logs.mkdir(parents=True)
    directory = (arguments.logs or Path(tempfile.mkdtemp(prefix="quorate-soak-"))).resolve()
    timeline = Timeline(directory)
    timeline.log(f"seed {arguments.seed}, binary {arguments.binary}, logs in {directory}")
    with timeline.guard():
        run = Run(arguments, timeline, directory)
        try:
            if arguments.soak:
                run.soak(arguments.soak)
            for name in arguments.faults:
                run.inject(name)
        except KeyboardInterrupt:
            timeline.violation("test-error", "run", "interrupted")
        run.finish()
    timeline.is_over.set()
    lines = [f"{found.stamp} for {found.last - found.first:.0f} s: {found}\n" for found in timeline.violations]
    (directory / "violations.log").write_text("".join(lines))
    counts = dict(Counter(found.check for found in timeline.violations))
    timeline.log(f"soak: {f'FAILED {counts}' if counts else 'passed'}, seed {arguments.seed}, logs in {directory}")
    return 1 if counts else 0


if __name__ == "__main__":
    sys.exit(main())
