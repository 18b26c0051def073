# SPDX-License-Identifier: Apache-2.0
"""Servers and workers in a private directory, for stores.py and proxy.py.

PROGRAMS names the directory of holdfast and holdfast-serve. The workers need Go, and Node 22.18 or later.
"""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
PROJECT = HERE.parents[4]
WORKERS = {
    "python": [sys.executable, "worker.py"],
    "typescript": ["node", "--no-warnings", "worker.ts"],
    "go": ["./worker"],
    "shell": ["dash", "worker.sh"],
    "stream": [sys.executable, "stream.py"],
}
started = []


@contextlib.contextmanager
def directory():
    """Prepares the workers and an access file, and ends all processes afterwards."""
    programs = os.path.abspath(os.environ.get("PROGRAMS", PROJECT / ".build-traits/debug"))
    os.environ.update(PATH=f"{programs}:{os.environ['PATH']}:/usr/sbin", no_proxy="*", GOTOOLCHAIN="local")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory() as path:
        os.chdir(path)
        for file in [*(HERE / "Workers").iterdir(), *(PROJECT / "Examples/HTTP").glob("holdfast.*")]:
            shutil.copy(file, ".")
        os.mkdir("holdfast")
        shutil.move("holdfast.go", "holdfast")
        pathlib.Path("go.mod").write_text("module worker\n\ngo 1.19\n")
        output("go", "build", "-o", "worker", ".")
        os.environ["HOLDFAST_TOKEN"] = output("holdfast", "tokens", "new", "ci", "--role", "locker", "--file", "access.json")
        try:
            yield
        finally:
            for process in started:
                if process.poll() is None:
                    send(signal.SIGKILL, process)
                    process.wait()


def output(*command):
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"{command[0]}: {result.stderr}")
    return result.stdout.strip()


def start(*command, log="messages", **variables):
    with open(log, "a") as file:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=os.environ | variables, start_new_session=True
        )
    started.append(process)
    return process


def send(number, process):
    """Sends a signal to a process and its children, as to their whole machine."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, number)


def until(what, condition, limit=60, log="messages"):
    end = time.monotonic() + limit
    while not (result := condition()):
        if time.monotonic() > end:
            sys.exit(f"waited {limit} s until {what}\n{text(log)[-2000:]}")
        time.sleep(0.02)
    return result


def text(name):
    return pathlib.Path(name).read_text() if os.path.exists(name) else ""


def serve(address):
    """Returns a server and its URL."""
    log = f"serve-{len(started)}"
    process = start("holdfast-serve", "--listen", address, "--access", "access.json", log=log)
    return process, until("the server runs", lambda: re.search(r"is served at (\S+)\n", text(log)), log=log)[1]


def writes(name):
    """The fencing token and the worker of each write under a lock, in order."""
    return [(int(token), worker) for token, worker in re.findall(r"(\d+) (\w+)\n", text(f"{name}.log"))]


def overlaps(name):
    """The index and the worker of each write that came after a write of a later holder."""
    highest, late = 0, []
    for index, (token, worker) in enumerate(writes(name)):
        if token < highest:
            late.append((index, worker))
        highest = max(highest, token)
    return late
