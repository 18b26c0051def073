#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what idle replicas cost a private PostgreSQL, Redis or ZooKeeper, and what each replica costs itself.

A replica has a shared cache, five jobs, an election, and a local cache for each table that it follows. The tables are in
PostgreSQL, whichever store has the locks. The figures are medians of interleaved rounds. With several programs, such as those
of two commits, each gets servers of its own. The last line is the cost of `SELECT 1` at the pace of a change feed.
"""

import argparse
import contextlib
import pathlib
import re
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from statements import private_server, run
from stores import free_port, processor_seconds, redis_on, running, zookeeper_on

STORES = ["postgres", "redis", "zookeeper"]
SETTLING_SECONDS = 7
JOB_SECONDS = 8
POLLS_A_SECOND = 20


class Counters(NamedTuple):
    calls: int
    log_bytes: int
    connections: int


class Store(NamedTuple):
    # The URLs of the locks, of the caches and of the database.
    urls: list[str]
    pid: int
    counters: Callable[[], Counters]


class Figures(NamedTuple):
    calls: float
    processor_ms: float
    connections: float
    log_bytes: float
    calls_of_run: float
    replica_mb: float
    replica_threads: float
    replica_ms: float


def ask(port: int, command: bytes) -> str:
    """Sends a command, once the server listens, and returns all that it answers."""
    for _ in range(300):
        # A ZooKeeper that is starting can leave a connection open without an answer.
        with contextlib.suppress(ConnectionError, TimeoutError), socket.create_connection(("127.0.0.1", port), 2) as connection:
            connection.sendall(command)
            answer = connection.makefile(encoding="utf-8").read()
            if ":" in answer:
                return answer
        time.sleep(0.1)
    raise RuntimeError(f"no server answers on port {port}")


def fields(text: str, *names: str) -> list[int]:
    return [int(re.findall(rf"^{name}: ?(\d+)", text, re.MULTILINE)[0]) for name in names]


@contextlib.contextmanager
def postgres(tables: int) -> Iterator[Store]:
    port = free_port()
    with private_server("listen_addresses=127.0.0.1", f"port={port}", "max_connections=400"):
        url = f"postgres://postgres@127.0.0.1:{port}/postgres"
        run("psql", url, text="".join(f"CREATE TABLE t{number} (id integer PRIMARY KEY);" for number in range(tables)))
        query = """SELECT xact_commit + xact_rollback, pg_current_wal_insert_lsn() - '0/0', numbackends - 1
            FROM pg_stat_database WHERE datname = 'postgres'"""
        pid = int(run("psql", "-At", url, "-c", "SELECT pg_read_file('postmaster.pid')").split()[0])
        yield Store([url] * 3, pid, lambda: Counters(*map(int, run("psql", "-At", url, "-c", query).split("|"))))


@contextlib.contextmanager
def start(kind: str, tables: int) -> Iterator[Store]:
    with postgres(tables) as database, tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        if kind == "postgres":
            yield database
            return
        port = free_port()
        redis = f"redis://127.0.0.1:{port}"
        pid = stack.enter_context(redis_on(port, "--appendonly", "yes", "--dir", folder))

        def of_redis() -> Counters:
            info = ask(port, b"INFO\r\nQUIT\r\n")
            calls, log_bytes, clients = fields(info, "total_reads_processed", "aof_current_size", "connected_clients")
            return Counters(calls, log_bytes, clients - 1)

        of_redis()
        if kind == "redis":
            yield Store([redis, redis, database.urls[2]], pid, of_redis)
            return
        client_port = free_port()
        pid = stack.enter_context(zookeeper_on(client_port, folder))

        def of_zookeeper() -> Counters:
            calls, clients = fields(ask(client_port, b"srvr"), "Received", "Connections")
            # The files of the log are padded with zeros.
            log_bytes = sum(len(file.read_bytes().rstrip(b"\0")) for file in pathlib.Path(folder).glob("version-2/log.*"))
            return Counters(calls, log_bytes, clients - 1)

        of_zookeeper()
        yield Store([f"zookeeper://127.0.0.1:{client_port}/fleet?tick=2s", redis, database.urls[2]], pid, of_zookeeper)


class Fleet:
    def __init__(self, program: str, store: Store, size: int, stack: contextlib.ExitStack) -> None:
        self.replicas: list[subprocess.Popen[str]] = []
        for _ in range(size):
            replica = subprocess.Popen([program, *store.urls], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
            self.replicas.append(stack.enter_context(replica))
            stack.callback(replica.kill)
            self.answer(replica)

    @staticmethod
    def answer(replica: "subprocess.Popen[str]") -> str:
        if not replica.stdout or not (line := replica.stdout.readline()):
            raise RuntimeError("a replica has ended")
        return line

    def tell(self, command: str) -> list[str]:
        for replica in self.replicas:
            print(command, file=replica.stdin)
        return [self.answer(replica) for replica in self.replicas]

    def processor_seconds(self) -> float:
        return statistics.mean(processor_seconds(replica.pid) for replica in self.replicas)

    def status(self, name: str) -> float:
        texts = (pathlib.Path(f"/proc/{replica.pid}/status").read_text() for replica in self.replicas)
        return statistics.median(int(re.findall(rf"^{name}:\s*(\d+)", text, re.MULTILINE)[0]) for text in texts)


def idle_rates(store: Store, seconds: float, own: Callable[[], float] = lambda: 0) -> list[float]:
    """Returns the calls, the bytes of log, and the processor ms of the store and of its clients, each for a second."""
    before = store.counters()
    clocks = processor_seconds(store.pid), own()
    time.sleep(seconds)
    spent = 1000 * (processor_seconds(store.pid) - clocks[0]), 1000 * (own() - clocks[1])
    after = store.counters()
    return [total / seconds for total in (after.calls - before.calls, after.log_bytes - before.log_bytes, *spent)]


def calls_of_run(store: Store, fleet: Fleet) -> float:
    """Returns what one run of a job adds to the calls of the idle fleet."""
    idle_calls = idle_rates(store, JOB_SECONDS)[0]
    before, start_time = store.counters().calls, time.monotonic()
    runs = sum(map(int, fleet.tell(f"job {JOB_SECONDS}")))
    # PostgreSQL publishes its counts with a delay.
    time.sleep(2)
    return (store.counters().calls - before - idle_calls * (time.monotonic() - start_time)) / runs


def measure(program: str, kind: str, size: int, tables: int, seconds: float) -> Figures:
    with start(kind, tables) as store, contextlib.ExitStack() as stack:
        fleet = Fleet(program, store, size, stack)
        # An idle backend of PostgreSQL publishes its counts after up to 10 s.
        time.sleep(12 if kind == "postgres" else 2)
        # Before the change feed begins, whose calls would hide those of the job.
        of_run = calls_of_run(store, fleet)
        fleet.tell(f"follow {tables}")
        time.sleep(SETTLING_SECONDS)
        calls, log_bytes, processor_ms, replica_ms = idle_rates(store, seconds, fleet.processor_seconds)
        memory_mb = fleet.status("RssAnon") / 1024
        threads = fleet.status("Threads")
        return Figures(calls, processor_ms, store.counters().connections, log_bytes, of_run, memory_mb, threads, replica_ms)


def cost_of_select(clients: int, seconds: float) -> float:
    """Returns the processor ms of PostgreSQL for one `SELECT 1`."""
    with postgres(0) as store, tempfile.NamedTemporaryFile("w") as script:
        print("SELECT 1", file=script, flush=True)
        options = [f"--client={clients}", f"--rate={clients * POLLS_A_SECOND}", "--time=3600", f"--file={script.name}"]
        with running("pgbench", "--no-vacuum", *options, store.urls[0]):
            time.sleep(2)
            processor_ms = idle_rates(store, seconds)[2]
        # PostgreSQL publishes no counts of a backend that reads no table.
        return processor_ms / (clients * POLLS_A_SECOND)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", help="an optimised FleetReplica")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--stores", nargs="+", choices=STORES, default=STORES)
    parser.add_argument("--replicas", nargs="+", type=int, default=[4, 40])
    parser.add_argument("--tables", nargs="+", type=int, default=[12])
    options = parser.parse_args()
    print("                            the store                                               one replica")
    print("store     replicas tables   calls/s  CPU ms/s  ms/call  connections  log B/s  calls/run     MB  threads  CPU ms/s")
    for kind in options.stores:
        rows = [(program, kind, size, tables) for size in options.replicas for tables in options.tables for program in options.programs]
        rounds = [[measure(*row, options.seconds) for row in rows] for _ in range(options.rounds)]
        for (program, _, size, tables), runs in zip(rows, zip(*rounds, strict=True), strict=True):
            row = Figures(*map(statistics.median, zip(*runs, strict=True)))
            of_calls = f"{row.calls:9.0f} {row.processor_ms:9.1f} {row.processor_ms / row.calls:8.2f}"
            of_store = f"{row.connections:12.0f} {row.log_bytes:8.0f} {row.calls_of_run:10.0f}"
            of_replica = f"{row.replica_mb:6.1f} {row.replica_threads:8.0f} {row.replica_ms:9.1f}"
            name = f"  {program}" if len(options.programs) > 1 else ""
            print(f"{kind:9} {size:8} {tables:6} {of_calls} {of_store} {of_replica}{name}", flush=True)
    if "postgres" in options.stores:
        clients = max(options.replicas)
        cost = statistics.median(cost_of_select(clients, options.seconds) for _ in range(options.rounds))
        print(f"SELECT 1 of {clients} clients: {cost:.2f} ms/call")


if __name__ == "__main__":
    main()
