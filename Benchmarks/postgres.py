#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures `withLock` of an optimised `holdfast` beside pgbench, which inserts and deletes a bare lease row.

HOLDFAST_STORE is the URL of a database that nothing else uses, without settings of Holdfast. The script creates the schema
holdfast_bench there, and drops it. It prints cycles per second and the time of a hand-over: medians of interleaved rounds.
The last rows are the updates per second of 16 clients, on a table without and with the triggers of the change feed.
"""

import argparse
import os
import statistics
import subprocess
import sys
from urllib.parse import quote

from locks import bench

SCHEMA = "holdfast_bench"
CYCLE = f"""INSERT INTO {SCHEMA}.lease VALUES ('lock-' || :client_id, 'owner', now() + interval '30 s');
DELETE FROM {SCHEMA}.lease WHERE name = 'lock-' || :client_id AND owner = 'owner';
"""
TABLES = f"""CREATE TABLE {SCHEMA}.lease (name text PRIMARY KEY, owner text, expires timestamptz);
CREATE TABLE {SCHEMA}.unwatched (id integer PRIMARY KEY, count bigint);
CREATE TABLE {SCHEMA}.watched (LIKE {SCHEMA}.unwatched INCLUDING ALL);
INSERT INTO {SCHEMA}.unwatched SELECT generate_series(0, 15), 0;
INSERT INTO {SCHEMA}.watched TABLE {SCHEMA}.unwatched;
SELECT {SCHEMA}.watch_table('{SCHEMA}.watched');
CREATE TABLE {SCHEMA}.whole (LIKE {SCHEMA}.unwatched INCLUDING ALL);
INSERT INTO {SCHEMA}.whole TABLE {SCHEMA}.unwatched;
SELECT {SCHEMA}.watch_whole_table('{SCHEMA}.whole');
"""


def run(*command: str, text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(done.stderr)
    return done.stdout


def pgbench(url: str, clients: int, seconds: int, script: str = CYCLE) -> float:
    options = ["--no-vacuum", "--protocol=prepared", f"--client={clients}", f"--time={seconds}", "--file=-"]
    return float(run("pgbench", *options, url, text=script).partition("tps = ")[2].split()[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--commit-ms", type=int, default=0, help="slow down the commits of the last rows; needs a superuser")
    options = parser.parse_args()
    url = os.environ.get("HOLDFAST_STORE") or sys.exit("set HOLDFAST_STORE")
    with_query = url + ("&" if "?" in url else "?")
    os.environ["HOLDFAST_STORE"] = f"{with_query}schema={SCHEMA}"

    def holdfast(workload: str, processes: int = 1, figure: str = "ops_per_s") -> float:
        result = bench([options.program], workload=workload, processes=processes, seconds=options.seconds, scoped=True)[0]
        return result[figure]

    def updates(table: str) -> float:
        delay = quote(f"-c commit_siblings=0 -c commit_delay={options.commit_ms * 1000}")
        script = f"UPDATE {SCHEMA}.{table} SET count = count + 1 WHERE id = :client_id;"
        return pgbench(f"{with_query}options={delay}" if options.commit_ms else url, 16, options.seconds, script)

    rows = {
        "pgbench, 1 client": lambda: pgbench(url, 1, options.seconds),
        "seq1": lambda: holdfast("seq1"),
        "pgbench, 64 clients": lambda: pgbench(url, 64, options.seconds),
        "par64": lambda: holdfast("par64"),
        "cont16": lambda: holdfast("cont16", figure="handoffs_per_s"),
        "cont16, 16 processes": lambda: holdfast("cont16", processes=16, figure="handoffs_per_s"),
        "their hand-over in µs": lambda: holdfast("cont16", processes=16, figure="handoff_p50_us"),
        "pgbench, unwatched": lambda: updates("unwatched"),
        "pgbench, watched": lambda: updates("watched"),
        "pgbench, whole table": lambda: updates("whole"),
    }
    run("psql", url, "--command", f"CREATE SCHEMA {SCHEMA}")
    try:
        run("psql", url, "--set=ON_ERROR_STOP=1", text=run(options.program, "sql", "--schema", SCHEMA) + TABLES)
        rounds = [[measure() for measure in rows.values()] for _ in range(options.rounds)]
    finally:
        run("psql", url, "--command", f"DROP SCHEMA {SCHEMA} CASCADE")
    for name, rates in zip(rows, zip(*rounds, strict=True), strict=True):
        print(f"{name:22}{statistics.median(rates):8,.0f}   ({min(rates):,.0f} to {max(rates):,.0f})")


if __name__ == "__main__":
    main()
