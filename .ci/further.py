#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""`make check`: runs the checks beyond .ci/run that a change needs.

The change is all that differs from the commit where the branch left BASE, with uncommitted and new files.
"""

import argparse
import pathlib
import re
import subprocess
import sys

# Each check is a goal of `make` with its value of ONLY, and runs if a changed path matches its pattern. Quick ones come first.
BY_PATH = {
    "vapor": r"Holdfast(Vapor\w*|Web|StoreCommands)/|Integrations/Vapor/|^Examples/VaporShop/",
    "conformance": r"^Sources/Server/|HoldfastServeTool/",
    "portability": r"^Sources/C/|HoldfastSystem/",
    "oldest": r"^Package\.swift$",
    "check-manifests": r"^(Package\.swift|Docs/Setup\.md)$",
    "fuzz": r"^Tests/Stress/Fuzz/|^Sources/.*(Parser|Decoder|Repl(y|ies)|Record|URL|Cron|JSON|Pickle|MessagePack|Snappy|/Format/|BusMessage)",
    "faults redis": r"HoldfastRedis(Client)?/|Faults/Locks/Redis/",
    "faults rediscache": r"HoldfastRedis(Cache|Client)/|Faults/Cache/RedisCache/",
    "faults postgres": r"HoldfastPostgres(Cache|Client)?/|Faults/Locks/Postgres/",
    "faults postgresorders": r"HoldfastPostgres/SQL/|Faults/Locks/PostgresOrders/",
    "faults zookeeper": r"HoldfastZooKeeper/|Faults/Locks/ZooKeeper/",
    "faults sqlite": r"HoldfastSQLite\w*/|Faults/Locks/SQLite/",
    "faults commands": r"Holdfast(Commands|Console|Process)/|Faults/Tool/",
    "faults cache": r"Holdfast(Cache|Tiers)/|Faults/Cache/Cache/",
    "faults tiers": r"Holdfast(Memcached\w*|NATS|Hazelcast|KeyValue|FileCache|Connection)/|Faults/Cache/Tiers/",
    "faults random": r"HoldfastCore/Lock|Holdfast/Engine/|HoldfastContracts/",
    "faults tls": r"^Sources/.*TLS",
    "faults optimised": r"^(Package\.swift|Packaging/build)$",
    "faults versions": r"^Sources/.*(\.lua$|RedisError)",
    "faults oldest,newest": r"^Sources/.*\.sql$",
    "platforms": r"^Tests/Tooling/Platforms/|^Sources/C/|IsolationBridge|/Size/RuntimeType",
    "chaos": r"^Sources/(Locks|Clients)/|^Tests/Stress/Chaos/(?!Soak/)",
    "soak": r"Holdfast(Cache|RedisCache|PostgresCache|KeyValue|Operators|Hummingbird|Web)/|HoldfastViews/Health/|^Tests/Stress/Chaos/Soak/",
}
# The same for the text of a changed Swift file in Sources.
BY_TEXT = {
    "portability": r"import (HoldfastSystem|Glibc|Darwin|Musl)\b",
    "sanitize": r"\bunsafe\b|Unsafe\w*(Pointer|Bytes)|@unchecked Sendable",
}
NEED_TRAITS = {"conformance", "portability"}


def git(*arguments: str) -> str:
    result = subprocess.run(["git", *arguments], capture_output=True, encoding="utf-8", check=False)
    if result.returncode != 0:
        sys.exit(f"check: git {arguments[0]} failed; BASE= names the branch or commit to compare with. {result.stderr.strip()}")
    return result.stdout


def changed_paths(base: str) -> list[str]:
    changed = git("diff", "--name-only", "--no-renames", "-z", "--merge-base", base, "--")
    new = git("ls-files", "--others", "--exclude-standard", "-z")
    return [path for path in (changed + new).split("\0") if path]


def choose(paths: list[str]) -> dict[str, str]:
    """The commands for a change, each with the first path that needs it."""
    sources = [pathlib.Path(path) for path in paths if path.startswith("Sources/") and path.endswith(".swift")]
    texts = {str(file): file.read_text(encoding="utf-8", errors="replace") for file in sources if file.exists()}
    found = [(check, path) for check, pattern in BY_PATH.items() for path in paths if re.search(pattern, path)]
    found += [(check, path) for check, pattern in BY_TEXT.items() for path, text in texts.items() if re.search(pattern, text)]
    commands: dict[str, str] = {}
    for check, path in found:
        if check in NEED_TRAITS:
            commands.setdefault("make traits", path)
        commands.setdefault("make " + check.replace(" ", " ONLY="), path)
    return commands


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("base")
    parser.add_argument("--list", action="store_true", help="run nothing")
    options = parser.parse_args()
    commands = choose(changed_paths(options.base))
    lines = [f"{command:32} # {path}" for command, path in commands.items()]
    print("\n".join(lines) or f"the changes since {options.base} need only .ci/run", flush=True)
    if options.list:
        return None
    failed = [command for command in commands if subprocess.run(command.split(), check=False).returncode != 0]
    return f"check: these have failed: {'; '.join(failed)}" if failed else None


if __name__ == "__main__":
    sys.exit(main())
