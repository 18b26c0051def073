#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Counts the work of Holdfast's hot paths, and fails if a count exceeds its budget in instructions.json.

Callgrind counts the instructions and allocations of the client, or the instructions of a Redis server, without the
kernel. Each count is per call or per key, after a warm-up. Benchmarks/README.md describes the rows.
"""

import argparse
import concurrent.futures
import contextlib
import json
import os
import pathlib
import platform
import queue
import re
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from batching_proxy import batching_proxy
from lockstep import lockstep
from statements import private_server, run
from stores import await_port, free_port, running

BUDGETS = pathlib.Path(__file__).with_suffix(".json")
# Scheduling changes the size of batches, so a row fails only if it exceeds its budget this many times in a row.
ATTEMPTS = 3
# The seconds after which a workload that hangs is killed.
TIME_LIMIT = 300
CALLGRIND = ["valgrind", "--quiet", "--tool=callgrind", "--compress-strings=no"]
# With a random seed, the collisions in a small dictionary change the count of a batch by up to 15 %.
ENVIRONMENT = os.environ | {"SWIFT_DETERMINISTIC_HASHING": "1"}
# A caller that polls spends instructions on waiting, and under valgrind a first call takes seconds.
REDIS_OPTIONS = "poll=off&timeout=60s"

Counts = dict[str, float]


class Workload(NamedTuple):
    """A run of Tests/Stress/Optimised/Workload.swift."""

    name: str
    calls: int
    tasks: int = 1
    store: str = "memory"
    # Another workload that runs first, in a process of its own and with the same keys.
    after: str | None = None


class Redis(NamedTuple):
    port: int
    pid: int


class Runner(NamedTuple):
    """Runs a workload and its servers on one processor, where their order of execution varies least."""

    program: str
    processor: int

    def pinned(self, *command: str) -> list[str]:
        return ["taskset", "--cpu-list", str(self.processor), *command]

    def start(self, workload: Workload, url: str, tool: Sequence[str] = ()) -> subprocess.Popen[str]:
        # With many tasks, a thread runs until it blocks. Otherwise the moment of a thread switch decides the size of a batch.
        policy = ["chrt", "--batch", "0"] if workload.tasks > 1 else []
        command = self.pinned(*policy, *tool, self.program, url, workload.name, str(workload.tasks), str(workload.calls))
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=ENVIRONMENT)

    @contextlib.contextmanager
    def redis_servers(self, store: str, tool: Sequence[str] = ()) -> Iterator[list[Redis]]:
        """Yields the new Redis servers that a store needs."""
        with contextlib.ExitStack() as stack:
            servers = []
            for _ in range({"Redis": 1, "Redlock": 3}.get(store, 0)):
                port = free_port()
                command = self.pinned(*tool, "redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--hz", "1")
                servers.append(Redis(port, pid=stack.enter_context(running(*command))))
                await_port(port)
            yield servers

    def run(
        self,
        workload: Workload,
        url: str,
        tool: Sequence[str] = (),
        in_lockstep_with: Sequence[Redis] = (),
        at_mark: Callable[[], object] = lambda: None,
    ) -> None:
        """Calls `at_mark` before and after the counted calls, while the program waits."""
        if workload.after:
            self.run(workload._replace(name=workload.after, after=None), url)
        with self.start(workload, url, tool) as process, contextlib.ExitStack() as counting:
            assert process.stdin and process.stdout
            watchdog = threading.Timer(TIME_LIMIT, process.kill)
            watchdog.daemon = True
            watchdog.start()
            for line in process.stdout:
                if line not in ("ready\n", "done\n"):
                    sys.stderr.write(line)
                    continue
                counting.close()
                at_mark()
                if line == "ready\n" and in_lockstep_with:
                    counting.enter_context(lockstep(process.pid, servers=[redis.pid for redis in in_lockstep_with]))
                print(file=process.stdin, flush=True)
            watchdog.cancel()
        if process.returncode:
            sys.exit(f"instructions: {workload} exited with status {process.returncode}; the time limit is {TIME_LIMIT} s")


def store_url(store: str, folder: str, ports: list[int]) -> str:
    redis = f"redis://{','.join(f'127.0.0.1:{port}' for port in ports)}?{REDIS_OPTIONS}"
    # With the restart guard, new servers of a Redlock would grant no lock for a minute.
    return {"memory": "memory:", "SQLite": f"sqlite:{folder}/locks.db", "Redis": redis, "Redlock": f"{redis}&guard=off"}[store]


def callgrind(folder: str, mark: str) -> list[str]:
    """The command that dumps its counts whenever the program calls the function `mark`."""
    return [*CALLGRIND, f"--dump-before={mark}", f"--callgrind-out-file={folder}/profile-%p"]


def between_marks(folder: str) -> list[str]:
    """Returns each counted process's profile from the first mark to the second."""
    profiles = [file.read_text(encoding="utf-8", errors="replace") for file in pathlib.Path(folder).glob("profile-*.2")]
    return profiles or sys.exit("instructions: callgrind did not see the marks; the program may have been stripped of its symbols")


def instructions(profile: str) -> int:
    return int(re.findall(r"^totals: (\d+)", profile, re.MULTILINE)[0])


def client(runner: Runner, workload: Workload) -> Counts:
    with tempfile.TemporaryDirectory() as folder, runner.redis_servers(workload.store) as servers:
        url = store_url(workload.store, folder, ports=[redis.port for redis in servers])
        tool = [*callgrind(folder, mark="getppid"), f"--fair-sched={'no' if workload.tasks > 1 else 'yes'}"]
        runner.run(workload, url, tool, in_lockstep_with=servers if workload.tasks > 1 else [])
        [profile] = between_marks(folder)
    allocations = re.findall(r"^cfn=(?:malloc|calloc|realloc|posix_memalign|aligned_alloc)(?:'\d+)?\ncalls=(\d+)", profile, re.MULTILINE)
    return {"instructions": instructions(profile) / workload.calls, "allocations": sum(map(int, allocations)) / workload.calls}


def server(runner: Runner, workload: Workload, locks_per_command: int = 0) -> Counts:
    """Counts the work of a Redis server. On Redlock, it is the mean of the three servers."""
    statistics: list[str] = []
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        servers = stack.enter_context(runner.redis_servers(workload.store, tool=callgrind(folder, mark="echoCommand")))
        ports = [redis.port for redis in servers]
        proxies = [stack.enter_context(batching_proxy(port)) for port in ports if locks_per_command]

        def mark() -> None:
            statistics[:] = [run("redis-cli", "-p", str(port), text="ECHO mark\nINFO commandstats\nCONFIG RESETSTAT\n") for port in ports]
            for proxy in proxies:
                proxy.locks_per_command = locks_per_command

        url = store_url(workload.store, folder, ports=[proxy.server_address[1] for proxy in proxies] or ports)
        # On Redlock, a server that falls behind the others causes extra rounds to agree on a token.
        needs_lockstep = not proxies and (workload.tasks > 1 or len(servers) > 1)
        runner.run(workload, url, in_lockstep_with=servers if needs_lockstep else [], at_mark=mark)
        total = sum(map(instructions, between_marks(folder)))
    commands = re.findall(r"cmdstat_(?!evalsha|echo|config|client|command|info|ping)\S+:calls=(\d+)", "".join(statistics))
    calls = workload.calls * len(ports)
    return {"instructions": total / calls, "commands in 10 calls": 10 * sum(map(int, commands)) / calls}


def batched_server(runner: Runner, workload: Workload) -> Counts:
    return server(runner, workload, locks_per_command=workload.tasks)


def postgres(runner: Runner, workload: Workload, idle_processes: int = 0) -> Counts:
    """Counts the calls of Holdfast's SQL functions by all processes, including their periodic work."""
    totals: list[int] = []
    with private_server("shared_preload_libraries=pg_stat_statements") as url, contextlib.ExitStack() as others:
        run("psql", url, "-c", "CREATE EXTENSION pg_stat_statements")
        for _ in range(idle_processes):
            idle = others.enter_context(runner.start(Workload("idle", calls=1), url))
            others.callback(idle.terminate)
            if not idle.stdout or idle.stdout.readline() != "ready\n":
                sys.exit("instructions: an idle process did not start")
        query = "SELECT sum(calls) FROM pg_stat_statements WHERE query LIKE '%holdfast%' AND query NOT LIKE '%pg_stat_statements%'"
        runner.run(workload, url, at_mark=lambda: totals.append(int(run("psql", url, "-Atc", query))))
    return {"statements in 100 calls": 100 * (totals[1] - totals[0]) / workload.calls}


def postgres_beside_idle(runner: Runner, workload: Workload) -> Counts:
    return postgres(runner, workload, idle_processes=9)


# A row is one run. Each of its counts has a budget with the name "ROW: COUNT".
ROWS: dict[str, tuple[Callable[[Runner, Workload], Counts], Workload]] = {
    "local hit": (client, Workload("hit", 40_000)),
    "local hit, own loader": (client, Workload("loaderHit", 40_000)),
    "local hit, 100 keys": (client, Workload("batchHit", 40_000)),
    "local set": (client, Workload("set", 16_000)),
    "local miss": (client, Workload("miss", 10_000)),
    "local miss, loader suspends": (client, Workload("suspendingMiss", 10_000)),
    "local miss, two tags": (client, Workload("taggedMiss", 10_000)),
    "local miss, 50 keys": (client, Workload("batchMiss", 10_000)),
    "write-through in memory": (client, Workload("writeThrough", 400)),
    "lock in memory": (client, Workload("lock", 2_000)),
    "lock on SQLite": (client, Workload("lock", 1_000, store="SQLite")),
    "lock on Redis": (client, Workload("lock", 2_000, store="Redis")),
    "lock on Redis, 64 tasks": (client, Workload("lock", 2_048, tasks=64, store="Redis")),
    "lock on Redis, server": (server, Workload("lock", 400, store="Redis")),
    "lock on Redis, 16 in a command, server": (batched_server, Workload("lock", 640, tasks=16, store="Redis")),
    "lock on Redlock": (client, Workload("lock", 800, store="Redlock")),
    "lock on Redlock, 64 tasks": (client, Workload("lock", 2_048, tasks=64, store="Redlock")),
    "lock on Redlock, server": (server, Workload("lock", 200, store="Redlock")),
    "lock on Redlock, 16 in a command, server": (batched_server, Workload("lock", 320, tasks=16, store="Redlock")),
    "round trip": (client, Workload("roundTrip", 2_000, store="Redis")),
    "round trip, 64 tasks": (client, Workload("roundTrip", 8_192, tasks=64, store="Redis")),
    "shared miss on PostgreSQL": (postgres, Workload("sharedMiss", 2_000)),
    "shared miss on PostgreSQL, 9 idle processes": (postgres_beside_idle, Workload("sharedMiss", 2_000)),
}
for row, shared in {
    "shared miss": Workload("sharedMiss", 400, store="Redis"),
    "shared miss, 32 tasks": Workload("sharedMiss", 640, tasks=32, store="Redis"),
    "shared miss, 50 keys": Workload("sharedBatchMiss", 600, store="Redis"),
    "shared miss after a removal, 32 tasks": Workload("sharedMiss", 640, tasks=32, store="Redis", after="sharedRemove"),
    "found in the tier, 32 tasks": Workload("tierHit", 640, tasks=32, store="Redis", after="sharedMiss"),
}.items():
    ROWS[row] = (client, shared)
    ROWS[f"{row}, server"] = (server, shared)


def rows_with_budgets(measured_with: dict[str, str], swift: str) -> list[str]:
    """Returns the rows whose budgets hold on this machine, and says why the others do not."""
    compiler = re.findall(r"Swift version (\S+)", run(*swift.split(), "--version"))[0]
    redis = re.findall(r"v=(\d+\.\d+)", run("redis-server", "--version"))[0]
    if (found := f"Swift {compiler} on {platform.machine()}") != measured_with["toolchain"]:
        print(f"instructions: there are no budgets for {found}, only for {measured_with['toolchain']}")
        return []
    if redis != measured_with["redis"]:
        print(f"instructions: there are no server budgets for Redis {redis}, only for {measured_with['redis']}")
        return [row for row in ROWS if not row.endswith("server")]
    return list(ROWS)


def over_budget(counts: dict[str, int], budgets: dict[str, int] | None) -> list[str]:
    """Returns the names of the counts that exceed their budget or have none."""
    return [] if budgets is None else [name for name, count in counts.items() if count > budgets.get(name, -1)]


def count_row(row: str, runner: Runner, budgets: dict[str, int] | None) -> dict[str, int]:
    """Returns the lowest counts of as many attempts as the row needs."""
    measure, workload = ROWS[row]
    lowest: dict[str, int] = {}
    for _ in range(ATTEMPTS):
        for kind, count in measure(runner, workload).items():
            name = f"{row}: {kind}"
            lowest[name] = min(round(count), lowest.get(name, sys.maxsize))
        if not over_budget(lowest, budgets):
            break
    return lowest


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the program that `make optimised` builds")
    parser.add_argument("--only", default="", help="a row's name, or a regular expression for whole names")
    parser.add_argument("--swift", default="swift", help="the command that has compiled the program")
    options = parser.parse_args()
    try:
        rows = [row for row in ROWS if re.fullmatch(options.only or ".*", row)]
    except re.error:
        rows = []
    if not rows:
        return "\n  ".join([f"instructions: no row matches '{options.only}'. The rows are:", *ROWS])
    budgets = json.loads(BUDGETS.read_text(encoding="utf-8"))
    checked = rows_with_budgets({key: budgets.pop(key) for key in ("toolchain", "redis")}, swift=options.swift)
    budgets_of = dict.fromkeys(checked, budgets)

    # Without this, SIGTERM could leave a server stopped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Other programs would delay the servers' replies, and a client that has to wait for a reply does more work.
    with contextlib.suppress(PermissionError):
        os.nice(-20)
    processors: queue.SimpleQueue[int] = queue.SimpleQueue()
    for processor in os.sched_getaffinity(0):
        processors.put(processor)

    def count_on_free_processor(row: str) -> dict[str, int]:
        processor = processors.get()
        try:
            return count_row(row, Runner(options.program, processor), budgets_of.get(row))
        finally:
            processors.put(processor)

    failures = []
    print(f"{'':70}{'count':>9}{'budget':>9}")
    with concurrent.futures.ThreadPoolExecutor(processors.qsize()) as pool:
        for row, counts in zip(rows, pool.map(count_on_free_processor, rows), strict=True):
            exceeded = over_budget(counts, budgets_of.get(row))
            failures += exceeded
            for name, count in counts.items():
                budget = f"{budgets[name]:,}" if row in checked and name in budgets else "none"
                print(f"{name:70}{count:9,}{budget:>9}{'  OVER BUDGET' if name in exceeded else ''}", flush=True)
    if failures:
        return "\n  ".join([f"instructions: these counts exceed their budgets in Benchmarks/{BUDGETS.name}, or have none:", *failures])
    print(f"instructions: {len(budgets_of.keys() & rows)} of {len(rows)} rows have budgets here, and none exceeds them")
    return None


if __name__ == "__main__":
    sys.exit(main())
