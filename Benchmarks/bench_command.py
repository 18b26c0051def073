# SPDX-License-Identifier: Apache-2.0
"""Runs `holdfast bench`."""

import json
import subprocess
import sys


def bench(command: list[str], **options: object) -> list[dict[str, float]]:
    """Returns the result of each workload. An option that is True is a flag."""
    arguments = [f"--{name}" if value is True else f"--{name}={value}" for name, value in options.items()]
    done = subprocess.run([*command, "bench", *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(done.stderr)
    return [json.loads(line) for line in done.stdout.splitlines()]
