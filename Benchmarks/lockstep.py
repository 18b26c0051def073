# SPDX-License-Identifier: Apache-2.0
"""Lets a client and its servers run in turns, so that the size of batches does not depend on their relative speed."""

import contextlib
import itertools
import os
import pathlib
import signal
import threading
import time
from collections.abc import Iterator, Sequence


def is_idle(pids: Sequence[int]) -> bool:
    """Whether all threads of these processes are sleeping."""
    threads = [thread for pid in pids for thread in pathlib.Path(f"/proc/{pid}/task").iterdir()]
    try:
        return all((thread / "stat").read_text().rpartition(") ")[2].startswith("S") for thread in threads)
    except OSError:  # a thread has just exited
        return False


def send(number: int, to: Sequence[int]) -> None:
    for pid in to:
        os.kill(pid, number)


@contextlib.contextmanager
def lockstep(client: int, servers: Sequence[int]) -> Iterator[None]:
    """Keeps one side stopped until the other side has nothing left to do."""
    finished = threading.Event()

    def alternate() -> None:
        for active, stopped in itertools.cycle([([client], servers), (servers, [client])]):
            send(signal.SIGSTOP, to=stopped)
            send(signal.SIGCONT, to=active)
            # One scan can miss the moment when one thread wakes another.
            while not finished.is_set() and not (is_idle(active) and is_idle(active)):
                time.sleep(0.001)
            if finished.is_set():
                return send(signal.SIGCONT, to=stopped)

    thread = threading.Thread(target=alternate)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()
