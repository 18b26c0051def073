# SPDX-License-Identifier: Apache-2.0
"""Measures caches of Python as `holdfast bench tier` does.

tiers.py DIRECTORY REDIS_PORT MEMCACHED_PORT NATS_PORT; --ports prints three free ports, --median sums up the lines on stdin.
"""

import asyncio
import json
import socket
import statistics
import sys
import time

ENTRIES, SECONDS, VALUE = 1000, 1.0, bytes(i * 31 % 256 for i in range(1000))


def times(call):
    """Returns the median and the 99th percentile of a call, in µs."""
    found, now = [], time.perf_counter_ns()
    end = now + SECONDS * 1e9
    while now < end:
        call(f"entry/{len(found) * 7919 % ENTRIES}")
        after = time.perf_counter_ns()
        found.append(after - now)
        now = after
    found.sort()
    return [round(found[int((len(found) - 1) * part)] / 1000, 1) for part in (0.5, 0.99)]


def measure(name, write, read):
    for number in range(ENTRIES):
        write(f"entry/{number}")
    assert read("entry/1") == VALUE, name
    (write_50, write_99), (read_50, read_99) = times(write), times(read)
    result = {"tier": name, "bytes": len(VALUE), "read_p50_us": read_50, "read_p99_us": read_99}
    print(json.dumps(result | {"write_p50_us": write_50, "write_p99_us": write_99}))


def measure_all(directory, redis_port, memcached_port, nats_port):
    import diskcache
    import nats
    import pymemcache
    import redis

    files = diskcache.Cache(directory)
    measure("diskcache", lambda key: files.set(key, VALUE, expire=600), files.get)
    server = redis.Redis(port=int(redis_port))
    measure("redis-py", lambda key: server.set(key, VALUE, ex=600), server.get)
    client = pymemcache.Client(("127.0.0.1", int(memcached_port)))
    measure("pymemcache", lambda key: client.set(key, VALUE, expire=600, noreply=False), client.get)
    run = asyncio.new_event_loop().run_until_complete
    connection = run(nats.connect(f"nats://127.0.0.1:{nats_port}"))
    bucket = run(connection.jetstream().create_key_value(bucket="python", storage="memory", direct=True))
    measure("nats-py", lambda key: run(bucket.put(key, VALUE)), lambda key: run(bucket.get(key)).value)
    run(connection.close())


def median():
    rounds = {}
    for line in map(json.loads, sys.stdin):
        rounds.setdefault(line["tier"], []).append(line)
    for name, lines in rounds.items():
        columns = ("read_p50_us", "read_p99_us", "write_p50_us", "write_p99_us")
        values = [statistics.median(line[column] for line in lines) for column in columns]
        print(f"{name:10}" + "".join(f"  {c[:-3]} {v:7.1f}" for c, v in zip(columns, values, strict=True)))


def free_ports():
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    print(*(found.getsockname()[1] for found in sockets))


if "--ports" in sys.argv:
    free_ports()
elif "--median" in sys.argv:
    median()
else:
    measure_all(*sys.argv[1:])
