# SPDX-License-Identifier: Apache-2.0
"""partner.py nats|hazelcast|bus PORT: uses a tier as Docs/Internals/Formats.md describes it, with the server's own client."""

import asyncio
import struct
import sys
import time

import hazelcast
import nats

SWIFT_ENTRY = "test.e.from=20swift"


def checksum(data):
    state = 0xCBF29CE484222325
    for byte in data:
        state = (state ^ byte) * 0x100000001B3 % 2**64
    return state.to_bytes(8, "big")


def answer(record):
    """Checks the record of Swift, and returns one with the payload reversed."""
    magic, version, _, _, epoch, written, end, _ = struct.unpack_from(">4s7Q", record)
    assert magic == b"HFK1" and record[60:68] == checksum(record[:60]) and record[68:] == bytes([1, 2, 3])
    assert abs(written / 1e6 - time.time()) < 60 and 600 <= (end - written) / 1e6 < 660
    head = struct.pack(">4s7Q", magic, version, 0, 2**64 - 1, epoch, written, end, 0)
    return head + checksum(head) + record[68:][::-1]


async def use_bucket(address):
    client = await nats.connect(address)
    bucket = await client.jetstream().key_value("holdfast")
    record = answer((await bucket.get(SWIFT_ENTRY)).value)
    await bucket.create("test.e.python", record)
    await bucket.put("test.e.foreign", b"something else")
    await bucket.put("test.e.deleted", record)
    await bucket.delete("test.e.deleted")
    await client.close()


async def use_bus(address):
    client = await nats.connect(address, no_echo=True)
    subscription = await client.subscribe("holdfast.cache")
    await client.publish("holdfast.cache", b"\0\r\n")
    assert (await subscription.next_msg(timeout=60)).data == b"\xff\r\n"
    await client.close()


def use_map(address):
    """Also shows that the scripted member answers each of these calls as Hazelcast's client expects."""
    client = hazelcast.HazelcastClient(cluster_members=[address], smart_routing=False, cluster_connect_timeout=30)
    entries = client.get_map("holdfast").blocking()
    record = bytearray(answer(bytes(entries.get(SWIFT_ENTRY))))
    assert entries.put_if_absent("test.e.python", "first", ttl=5) is None
    assert entries.put_if_absent("test.e.python", "second") == "first"
    assert not entries.replace_if_same("test.e.python", "second", record)
    assert entries.replace_if_same("test.e.python", "first", record)
    entries.set_ttl("test.e.python", 700)
    view = entries.get_entry_view("test.e.python")
    assert view.ttl == 700_000 and abs(view.expiration_time / 1000 - 700 - time.time()) < 60
    entries.set("test.e.foreign", 42)
    client.shutdown()


task, server = sys.argv[1], f"127.0.0.1:{sys.argv[2]}"
if task == "hazelcast":
    use_map(server)
else:
    asyncio.run({"nats": use_bucket, "bus": use_bus}[task](f"nats://{server}"))
