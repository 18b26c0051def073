#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""stores.py URL: runs each client against a store, and prints what failed for it, or `ok`."""

import os
import signal
import sys

import lab

os.environ["HOLDFAST_STORE"] = sys.argv[1]
failures = {client: [] for client in lab.WORKERS}


def work(case, lease, seconds, fault=None, statuses=(0,)):
    """Lets each client work under a lock of its own, for which `holdfast run` waits."""
    server, url = lab.serve("127.0.0.1:0")
    names = {client: f"{case}-{lease}-{client}" for client in lab.WORKERS}
    workers, successors = {}, {}
    for client, name in names.items():
        workers[client] = lab.start(*lab.WORKERS[client], name, str(lease), str(seconds), HOLDFAST_URL=url)
        lab.until(f"{name} is held", lambda name=name: lab.writes(name))
        write = f'echo "$HOLDFAST_FENCING_TOKEN run" >>{name}.log'
        successors[client] = lab.start("holdfast", "run", name, "--", "sh", "-c", write)
    if fault:
        lab.send(fault, server)
    lab.until(f"the work of {case} has ended", lambda: all(process.poll() is not None for process in workers.values()))
    lab.send(signal.SIGKILL, server)
    for client, name in names.items():
        if workers[client].returncode not in statuses:
            failures[client].append(f"{case}, lease {lease} s: exit code {workers[client].returncode}")
        if successors[client].wait(60) != 0 or lab.overlaps(name):
            failures[client].append(f"{case}, lease {lease} s: the next job overlapped or failed")


with lab.directory():
    work("renewals", lease=2, seconds=5)
    work("renewals", lease=30, seconds=5)  # longer than a session of ZooKeeper
    for lease in (1, 13):
        work("silent", lease, seconds=50, fault=signal.SIGSTOP, statuses=(76,))
    work("terminated", lease=3, seconds=50, fault=signal.SIGTERM, statuses=(76,))
print(" | ".join(f"{client}: {'; '.join(failed) or 'ok'}" for client, failed in failures.items()))
sys.exit(any(failures.values()))
