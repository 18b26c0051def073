#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Prints the rates of the README for this machine, as medians of three interleaved rounds.

It measures memory, SQLite, a private Redis server and a Redlock of three, or else only the store whose URL is in HOLDFAST_STORE.
"""

import argparse
import os
import statistics

from locks import bench, private_stores

Rows = dict[str, dict[str, object]]
LOCKS: dict[str, object] = {"workload": "par64", "scoped": True}
COLD: dict[str, object] = {"workload": "cold", "threads": 64}


def report(program: str, rows: Rows) -> None:
    rounds = [[bench([program], seconds=1, **settings)[0]["ops_per_s"] for settings in rows.values()] for _ in range(3)]
    for name, rates in zip(rows, zip(*rounds, strict=True), strict=True):
        print(f"{name:40}{statistics.median(rates):12,.0f} per second")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="an optimised holdfast")
    program = parser.parse_args().program
    if url := os.environ.get("HOLDFAST_STORE"):
        has_tier = url.startswith(("redis", "valkey", "postgres", "file:", "memory:"))
        report(program, {"withLock, 64 tasks": LOCKS} | ({"shared misses, 64 tasks": COLD} if has_tier else {}))
        return
    with private_stores() as stores:
        # As across a network.
        stores["Redis"] += "?poll=off"
        rows: Rows = {f"withLock, 64 tasks, {name}": {**LOCKS, "store": url} for name, url in stores.items()}
        rows["hits, two tasks"] = {"workload": "value100", "threads": 2}
        rows["misses in memory, one task"] = {"workload": "miss", "threads": 1}
        rows["shared misses, 64 tasks, Redis"] = {**COLD, "store": stores["Redis"]}
        report(program, rows)


if __name__ == "__main__":
    main()
