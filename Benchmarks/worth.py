#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures whether a service is faster with a cache than without one, on a private PostgreSQL and a private Redis.

Three replicas of 16 tasks read a table of a million rows, of which 20 change each second. The figures are medians of
interleaved rounds. The ways redlock and zookeeper have their locks there, and their cache on the same Redis. With several programs, such as those of two commits, each gets its own rows in the same table.
"""

import argparse
import contextlib
import json
import random
import statistics
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from typing import NamedTuple

from statements import private_server, run
from stores import free_port, processor_seconds, redis_on, zookeeper_on

ROWS = 1_000_000
REPLICAS = 3
TABLE = f"""CREATE TABLE product AS SELECT id, 0 AS version, md5(id::text) AS name, repeat(md5(id::text), 8) AS description
FROM generate_series(1, {ROWS}) AS id; ALTER TABLE product ADD PRIMARY KEY (id)"""
ROW = "SELECT version, name, description FROM product WHERE id = $1"
DEAR = ROW + " AND (SELECT count(DISTINCT name) FROM product WHERE id BETWEEN $1 % 900000 AND $1 % 900000 + 2000) > 0"
RIVALS = ["none", "by-hand"]
WAYS = [*RIVALS, "local", "postgres", "redis", "redlock", "zookeeper"]


class Case(NamedTuple):
    query: str
    keys: int
    is_skewed: bool


CASES = {
    "warm": Case(ROW, 1000, is_skewed=True),
    "half": Case(ROW, ROWS, is_skewed=True),
    "cold": Case(ROW, ROWS, is_skewed=False),
    "half-dear": Case(DEAR, ROWS, is_skewed=True),
}


class Servers(NamedTuple):
    url: str
    redis_port: int
    pids: list[int]
    # The URL of the locks, for the ways that have a store of their own for them.
    locks: dict[str, str]


@contextlib.contextmanager
def start_lock_stores() -> Iterator[dict[str, str]]:
    with contextlib.ExitStack() as stack:
        hosts = []
        for _ in range(3):
            port = free_port()
            stack.enter_context(redis_on(port))
            hosts.append(f"127.0.0.1:{port}")
        port = free_port()
        stack.enter_context(zookeeper_on(port, stack.enter_context(tempfile.TemporaryDirectory())))
        yield {"redlock": f"redis://{','.join(hosts)}?guard=off", "zookeeper": f"zookeeper://127.0.0.1:{port}/bench?tick=2s"}


@contextlib.contextmanager
def start_servers() -> Iterator[Servers]:
    port = free_port()
    with start_lock_stores() as locks, private_server("listen_addresses=127.0.0.1", f"port={port}", "shared_buffers=1GB"):
        url = f"postgres://postgres@127.0.0.1:{port}/postgres"
        run("psql", url, "-c", TABLE, "-c", "VACUUM ANALYZE", "-c", "CHECKPOINT")
        # Otherwise the first rounds would pay for filling the server's buffers.
        run("psql", url, "-c", "CREATE EXTENSION pg_prewarm", "-c", "SELECT pg_prewarm('product'), pg_prewarm('product_pkey')")
        postmaster = int(run("psql", "-At", url, "-c", "SELECT pg_read_file('postmaster.pid')").split()[0])
        redis_port = free_port()
        with redis_on(redis_port) as redis:
            yield Servers(url, redis_port, [postmaster, redis], locks)


@contextlib.contextmanager
def changing_rows(url: str, keys: int) -> Iterator[None]:
    done = threading.Event()

    def change() -> None:
        with subprocess.Popen(["psql", "-q", url], stdin=subprocess.PIPE, text=True, bufsize=1) as psql:
            while not done.wait(0.05):
                print(f"UPDATE product SET version = version + 1 WHERE id = {random.randint(1, keys)};", file=psql.stdin)

    thread = threading.Thread(target=change)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def measure(program: str, way: str, case: Case, servers: Servers, seconds: float) -> list[float]:
    """Returns reads a second, loads for a read, the 99th percentile, and µs for a read in replicas, PostgreSQL and Redis."""
    run("psql", servers.url, "-c", "DROP SCHEMA IF EXISTS holdfast CASCADE")
    run("redis-cli", "-p", str(servers.redis_port), "flushall")
    workload = {
        "way": way,
        "databaseURL": servers.url,
        "redisPort": servers.redis_port,
        "locksURL": servers.locks.get(way),
        "query": case.query,
        "keyCount": case.keys,
        "isSkewed": case.is_skewed,
        "taskCount": 16,
        "seconds": seconds,
    }
    with contextlib.ExitStack() as stack:
        command = [program, json.dumps(workload)]
        replicas = [stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True)) for _ in range(REPLICAS)]
        stack.enter_context(changing_rows(servers.url, case.keys))

        def next_lines() -> list[str]:
            return [replica.stdout.readline() for replica in replicas if replica.stdout]

        def clocks_at_next_line() -> list[float]:
            next_lines()
            return [sum(processor_seconds(replica.pid) for replica in replicas), *map(processor_seconds, servers.pids)]

        before = clocks_at_next_line()
        spent = [end - start for start, end in zip(before, clocks_at_next_line(), strict=True)]
        reads, loads, slow = zip(*(map(float, line.split()) for line in next_lines()), strict=True)
    return [sum(reads) / seconds, sum(loads) / sum(reads), max(slow), *(1e6 * part / sum(reads) for part in spent)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", help="an optimised RowReader")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--ways", nargs="+", choices=WAYS, default=WAYS, help="ratios refer to the first")
    options = parser.parse_args()
    rows = [(program, way) for way in options.ways for program in (options.programs[:1] if way in RIVALS else options.programs)]
    with start_servers() as servers:
        print("case      way         reads/s   ratio  loads/read  p99 ms   µs a read: replicas  PostgreSQL  Redis")
        for case in options.cases:
            rounds = [[measure(*row, CASES[case], servers, options.seconds) for row in rows] for _ in range(options.rounds)]
            medians = [list(map(statistics.median, zip(*runs, strict=True))) for runs in zip(*rounds, strict=True)]
            for (program, way), (rate, loads, slow, own, database, cache) in zip(rows, medians, strict=True):
                name = f"  {program}" if len(options.programs) > 1 and way not in RIVALS else ""
                rates = f"{rate:9.0f} {rate / medians[0][0]:7.2f} {loads:11.3f} {slow:7.1f}"
                print(f"{case:9} {way:9} {rates} {own:21.1f} {database:11.1f} {cache:6.1f}{name}", flush=True)


if __name__ == "__main__":
    main()
