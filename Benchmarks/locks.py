#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures `withLock` of optimised `holdfast` programs in memory, in SQLite, and on private Redis servers.

compare       cycles per second of each program: medians of interleaved rounds
growth        an SVG plot, on stdout, of how the cost grows for the first program; needs matplotlib
"""

import argparse
import contextlib
import json
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator


@contextlib.contextmanager
def private_redis(folder: str) -> Iterator[str]:
    """Gives the address of a new Redis server."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    command = ["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", folder]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            if not any("Ready to accept" in line for line in server.stdout or []):
                sys.exit("redis-server did not start")
            yield f"127.0.0.1:{port}"
        finally:
            server.terminate()


@contextlib.contextmanager
def private_stores() -> Iterator[dict[str, str]]:
    """Gives the URLs of the stores by their names."""
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as servers:
        single, *majority = [servers.enter_context(private_redis(folder)) for _ in range(4)]
        yield {
            "memory": "memory:",
            "SQLite": f"sqlite:{folder}/locks.db",
            "Redis": f"redis://{single}",
            # With the restart guard, new servers would grant no lock for a minute.
            "Redlock": f"redis://{','.join(majority)}?guard=off",
        }


def bench(command, **options):
    """Returns the results of `holdfast bench`."""
    arguments = [f"--{name}" if value is True else f"--{name}={value}" for name, value in options.items()]
    done = subprocess.run([*command, "bench", *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(done.stderr)
    return [json.loads(line) for line in done.stdout.splitlines()]


def print_row(name, numbers):
    print(f"{name:16}" + "".join(f"{number:12,.0f} ({number / numbers[0]:.2f})" for number in numbers), flush=True)


def compare(options, stores):
    for name, url in stores.items():
        for workload in "seq1", "par64", "cont16":
            settings = {"store": url, "workload": workload, "seconds": options.seconds, "scoped": True}
            rounds = [
                [bench([program], **settings)[0]["ops_per_s"] for program in options.programs]
                for _ in range(options.rounds)
            ]
            print_row(f"{name} {workload}", [statistics.median(rates) for rates in zip(*rounds, strict=True)])


def growth(options, stores):
    from matplotlib import pyplot

    pyplot.rcParams["svg.fonttype"] = "none"
    figure, (held, waiters, processes) = pyplot.subplots(1, 3, figsize=(11, 3.2), layout="constrained")
    held.set(xlabel="held locks", ylabel="% of a core for renewals", xscale="log", yscale="log")
    waiters.set(xlabel="waiters for one lock", ylabel="µs for one more", xscale="log", yscale="log")
    processes.set(xlabel="processes of 16 workers on one lock", ylabel="µs for a hand-over", xticks=[1, 2, 4, 8, 16])
    program = options.programs[:1]
    for number, (name, url) in enumerate(stores.items()):
        style = {"label": name, "marker": "o", "color": f"C{number}"}
        counts = [1000, 10_000, 100_000]
        # Each lease of 30 s is renewed once in ten seconds.
        shares = [bench(program, store=url, held=count, seconds=10)[0]["core_share"] for count in counts]
        held.plot(counts, [100 * share for share in shares], **style)
        crowds = bench(program, store=url, workload="crowd", seconds=options.seconds)
        waiters.plot([crowd["size"] for crowd in crowds], [crowd["queue_p50_us"] for crowd in crowds], **style)
        if name != "memory":
            counts, settings = [1, 2, 4, 8, 16], {"store": url, "workload": "cont16", "seconds": options.seconds}
            rates = [bench(program, processes=count, **settings)[0]["ops_per_s"] for count in counts]
            processes.plot(counts, [1e6 / rate for rate in rates], **style)
    processes.set_ylim(bottom=0)
    held.legend()
    figure.savefig(sys.stdout, format="svg", metadata={"Date": None})


def main():
    tasks = {task.__name__: task for task in (compare, growth)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("task", choices=tasks)
    parser.add_argument("programs", nargs="+", metavar="PROGRAM")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    options = parser.parse_args()
    with private_stores() as stores:
        tasks[options.task](options, stores)


if __name__ == "__main__":
    main()
