#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures what the triggers of the change feed cost, on a private PostgreSQL with a fast and with a slow flush.

16 clients update one row each. A rate is the median of interleaved rounds, and its ratio compares it with an unwatched table.
"""

import argparse
import contextlib
import statistics
from urllib.parse import quote

from statements import private_server, run

KEY_FIRST = "id integer PRIMARY KEY, count bigint, note text"
# The columns of each table, and the function that watches it.
TABLES = {
    "unwatched": (KEY_FIRST, None),
    "watched": (KEY_FIRST, "watch_table"),
    "watched, key in column 3": ("note text, count bigint, id integer PRIMARY KEY", "watch_table"),
    "watched as a whole": (KEY_FIRST, "watch_whole_table"),
}


def pgbench(url: str, clients: int, seconds: int, script: str) -> float:
    options = ["--no-vacuum", "--protocol=prepared", f"--client={clients}", f"--time={seconds}", "--file=-"]
    return float(run("pgbench", *options, url, text=script).partition("tps = ")[2].split()[0])


def install(program: str, url: str, schema: str) -> None:
    statements = [run(program, "sql", "--schema", schema)]
    for name, (columns, watch) in TABLES.items():
        table = f'{schema}."{name}"'
        statements.append(f"CREATE TABLE {table} ({columns});")
        statements.append(f"INSERT INTO {table} (id, count) SELECT generate_series(0, 15), 0;")
        if watch:
            statements.append(f"SELECT {schema}.{watch}('{table}');")
    run("psql", url, "--set=ON_ERROR_STOP=1", text="\n".join(statements))


def compare(programs: list[str], url: str, rounds: int, seconds: int, commit_ms: int) -> None:
    """Prints the rates with the triggers of each program, whose schemas it creates and drops."""
    schemas = {f"holdfast_triggers_{number}": program for number, program in enumerate(programs)}
    delay = quote(f"-c commit_siblings=0 -c commit_delay={commit_ms * 1000}")
    writers_url = f"{url}{'&' if '?' in url else '?'}options={delay}" if commit_ms else url
    rates: dict[tuple[str, str], list[float]] = {(schema, table): [] for schema in schemas for table in TABLES}
    with contextlib.ExitStack() as cleanup:
        for schema, program in schemas.items():
            run("psql", url, "--command", f"CREATE SCHEMA {schema}")
            cleanup.callback(run, "psql", url, "--command", f"DROP SCHEMA {schema} CASCADE")
            install(program, url, schema)
        for _ in range(rounds):
            for (schema, table), measured in rates.items():
                # No feed reads, and triggers insert nothing into a full table.
                run("psql", url, "--command", f"TRUNCATE {schema}.cache_messages")
                update = f'UPDATE {schema}."{table}" SET count = count + 1 WHERE id = :client_id;'
                measured.append(pgbench(writers_url, 16, seconds, update))
    for schema, program in schemas.items():
        print(f"updates with the triggers of {program}, {commit_ms} ms added to each flush")
        for table in TABLES:
            rate = statistics.median(rates[schema, table])
            print(f"  {table:38}{rate:12,.0f} per second{rate / statistics.median(rates[schema, 'unwatched']):7.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="+", help="one holdfast, or several to compare")
    programs = parser.parse_args().programs
    with private_server() as url:
        for commit_ms in (0, 1):
            compare(programs, url, rounds=3, seconds=2, commit_ms=commit_ms)


if __name__ == "__main__":
    main()
