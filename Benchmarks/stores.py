# SPDX-License-Identifier: Apache-2.0
"""Private servers of each store, for benchmarks."""

import contextlib
import os
import pathlib
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from statements import private_server, run


class Store(NamedTuple):
    name: str
    # The URL of the locks, and that of the caches if it is another one.
    urls: list[str]
    pids: Sequence[int] = ()
    # Returns how many of the cheapest writes the store's own tool makes in a second, with so many clients and for so long.
    bare_command: Callable[[int, float], float] | None = None

    @property
    def variables(self) -> dict[str, str]:
        return dict(zip(["HOLDFAST_STORE", "HOLDFAST_CACHES_STORE"], self.urls, strict=False))


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@contextlib.contextmanager
def running(*command: str, variables: dict[str, str] | None = None) -> Iterator[int]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=os.environ | (variables or {})) as server:
        try:
            yield server.pid
        finally:
            server.terminate()


def redis_on(port: int, *options: str) -> contextlib.AbstractContextManager[int]:
    return running("redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "", *options)


def zookeeper_on(port: int, folder: str) -> contextlib.AbstractContextManager[int]:
    settings = pathlib.Path(folder, "zoo.cfg")
    settings.write_text(f"tickTime=2000\ndataDir={folder}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n")
    jars = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar"
    return running("java", "-cp", jars, "org.apache.zookeeper.server.ZooKeeperServerMain", str(settings))


def processor_seconds(pid: int) -> float:
    """Returns the time of a process and its children."""
    try:
        fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        children = pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except OSError:
        return 0
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK") + sum(processor_seconds(int(child)) for child in children)


def await_port(port: int) -> None:
    for _ in range(600):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return
        time.sleep(0.1)


@contextlib.contextmanager
def private_stores() -> Iterator[list[Store]]:
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        *redis_ports, zookeeper_port, postgres_port = ports = [free_port() for _ in range(6)]
        redis = [stack.enter_context(redis_on(port)) for port in redis_ports]
        zookeeper = stack.enter_context(zookeeper_on(zookeeper_port, folder))
        stack.enter_context(private_server("listen_addresses=127.0.0.1", f"port={postgres_port}"))
        for port in ports:
            await_port(port)
        postgres_url = f"postgres://postgres@127.0.0.1:{postgres_port}/postgres"
        postmaster = int(run("psql", "-At", postgres_url, "-c", "SELECT pg_read_file('postmaster.pid')").split()[0])
        run("psql", postgres_url, "-c", "CREATE TABLE bare AS SELECT id, 0 AS count FROM generate_series(0, 31) AS id")
        update = pathlib.Path(folder, "update.sql")
        update.write_text("UPDATE bare SET count = count + 1 WHERE id = :client_id;\n")

        def set_in_redis(clients: int, seconds: float) -> float:
            # One connection with a pipeline, as Holdfast has it.
            count = str(round(seconds * (10_000 if clients == 1 else 200_000)))
            report = run("redis-benchmark", "-p", str(redis_ports[0]), "-c", "1", "-P", str(clients), "-n", count, "-t", "set", "--csv")
            return float(re.findall(r'"SET","([\d.]+)"', report)[0])

        def update_in_postgres(clients: int, seconds: float) -> float:
            report = run("pgbench", "-n", "-M", "prepared", "-c", str(clients), "-T", str(max(1, round(seconds))), "-f", str(update), postgres_url)
            return float(re.findall(r"tps = ([\d.]+)", report)[0])

        # As across a network. With the restart guard, new servers of a Redlock would grant no lock for a minute.
        single = f"redis://127.0.0.1:{redis_ports[0]}?poll=off"
        majority = f"redis://{','.join(f'127.0.0.1:{port}' for port in redis_ports[1:])}?guard=off"
        yield [
            Store("memory", ["memory:"]),
            Store("directory", [f"file:{folder}/store"]),
            Store("Redis", [single], redis[:1], set_in_redis),
            Store("Redlock", [majority, single], redis, set_in_redis),
            Store("PostgreSQL", [postgres_url], [postmaster], update_in_postgres),
            Store("ZooKeeper", [f"zookeeper://127.0.0.1:{zookeeper_port}/bench?tick=2s", single], [zookeeper, redis[0]]),
        ]
