# SPDX-License-Identifier: Apache-2.0
"""Counts the statements of cold misses on a private PostgreSQL."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

MISSES = 5000


def run(*command: str, text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(done.stderr)
    return done.stdout


@contextlib.contextmanager
def private_server(*settings: str) -> Iterator[str]:
    """Gives the URL of a server that listens only on a socket of its own, unless a setting says otherwise."""
    programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"))
    # The server refuses to run as root.
    user = "postgres" if os.getuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)

        def control(*arguments: str) -> None:
            subprocess.run([programs / "pg_ctl", "--silent", "-D", "data", *arguments], cwd=folder, user=user, check=True)

        control("initdb", "-o", "--no-sync -A trust -U postgres -E UTF8 --locale=C")
        control("start", "-l", "log", "-o", " -c ".join([f"-h '' -k {folder}", *settings]))
        try:
            yield f"postgres://postgres@/postgres?host={folder}"
        finally:
            control("stop", "-m", "immediate")


def per_hundred_misses(program: str, processes: int) -> int:
    """Counts all calls of Holdfast's functions while one of the processes loads, those of periodic work too."""
    with private_server("shared_preload_libraries=pg_stat_statements") as url, contextlib.ExitStack() as others:
        run(program, url, "cold", "1")
        for _ in range(processes - 1):
            idle = others.enter_context(subprocess.Popen([program, url, "idle", "600"], stdout=subprocess.PIPE))
            others.callback(idle.terminate)
            if not idle.stdout or not idle.stdout.readline():
                raise RuntimeError("an idle process has not started")
        run("psql", url, "-c", "CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()")
        run(program, url, "cold", str(MISSES))
        calls = run("psql", url, "-Atc", "SELECT sum(calls) FROM pg_stat_statements WHERE query LIKE '%holdfast%'")
        return round(100 * int(calls) / MISSES)
