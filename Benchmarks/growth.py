#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Plots how the cost of locks grows with their number, with waiters and with processes, as SVG on stdout. Needs matplotlib."""

import argparse
import sys

from bench_command import bench
from stores import private_stores

# The stores whose cost should not grow.
STORES = ("memory", "directory", "Redis", "Redlock")


def plot(program: str, stores: dict[str, str], seconds: float) -> None:
    from matplotlib import pyplot  # type: ignore[import-not-found]

    pyplot.rcParams["svg.fonttype"] = "none"
    figure, (held, waiters, processes) = pyplot.subplots(1, 3, figsize=(11, 3.2), layout="constrained")
    held.set(xlabel="held locks", ylabel="% of a core for renewals", xscale="log", yscale="log")
    waiters.set(xlabel="waiters for one lock", ylabel="µs for one more", xscale="log", yscale="log")
    processes.set(xlabel="processes of 16 workers on one lock", ylabel="µs for a hand-over", xticks=[1, 2, 4, 8, 16])
    for number, (name, url) in enumerate(stores.items()):
        style = {"label": name, "marker": "o", "color": f"C{number}"}
        counts = [1000, 10_000, 100_000]
        # Each lease of 30 s is renewed once in ten seconds.
        shares = [bench([program], store=url, held=count, seconds=10)[0]["core_share"] for count in counts]
        held.plot(counts, [100 * share for share in shares], **style)
        crowds = bench([program], store=url, workload="crowd", seconds=seconds)
        waiters.plot([crowd["size"] for crowd in crowds], [crowd["queue_p50_us"] for crowd in crowds], **style)
        if name != "memory":
            counts = [1, 2, 4, 8, 16]
            rates = [bench([program], processes=count, store=url, workload="cont16", seconds=seconds)[0]["ops_per_s"] for count in counts]
            processes.plot(counts, [1e6 / rate for rate in rates], **style)
    processes.set_ylim(bottom=0)
    held.legend()
    figure.savefig(sys.stdout, format="svg", metadata={"Date": None})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="an optimised holdfast")
    parser.add_argument("--seconds", type=float, default=1)
    options = parser.parse_args()
    with private_stores() as stores:
        plot(options.program, {store.name: store.urls[0] for store in stores if store.name in STORES}, options.seconds)


if __name__ == "__main__":
    main()
