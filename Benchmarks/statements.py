# SPDX-License-Identifier: Apache-2.0
"""A private PostgreSQL server for benchmarks."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator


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
