# SPDX-License-Identifier: Apache-2.0
"""Shares servers with a test of Holdfast: PymemcachePartner.py PORT,PORT,PORT ROUNDS."""

import sys

from pymemcache.client.base import Client
from pymemcache.client.hash import HashClient

ports = [int(port) for port in sys.argv[1].split(",")]
rounds = int(sys.argv[2])
every = HashClient([("127.0.0.1", port) for port in ports], timeout=20)

# Values that the test reads on the servers where this library puts them.
for number in range(rounds):
    every.set(f"python-{number}", f"value {number}".encode())

# A counter that both change, on the first server.
one = Client(("127.0.0.1", ports[0]), timeout=20)
one.set("begun", b"1")
for _ in range(rounds):
    while True:
        value, cas = one.gets("counter")
        if one.cas("counter", str(int(value) + 1).encode(), cas):
            break

# Values that the test has written.
found = sum(every.get(f"swift-{number}") == f"value {number}".encode() for number in range(rounds))
one.set("found", str(found).encode())
