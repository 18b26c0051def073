# SPDX-License-Identifier: Apache-2.0
"""A scripted Hazelcast member: the part of the Open Binary Client Protocol 2 that the tier and its partner use.

Hazelcast's own Python client checks it in Tests/Faults/Cache/Tiers. It is as unhelpful as a real member may be: it carries
out the requests of one packet in reverse order, counts whole seconds, and gives a replaced entry the time to live of
the map. The options stand for settings and states of a member.
"""

import argparse
import asyncio
import ssl
import struct
import time

WHOLE, FINAL, BEGIN, END, NULL, EVENT = 0xC000, 0x2000, 0x1000, 0x0800, 0x0400, 0x0200
PARTITIONS, FOREVER, MASK = 271, 2**63 - 1, 2**32 - 1
UUID, NULL_UUID = struct.pack("<bqq", 0, 1, 2), struct.pack("<bqq", 1, 0, 0)


def rotated(number, bits):
    number &= MASK
    return (number << bits | number >> (32 - bits)) & MASK


def partition_of(key):
    """Places a serialized key by MurmurHash3 of its content."""
    content, state = key[8:], 0x01000193
    for start in range(0, len(content), 4):
        block = content[start : start + 4]
        state ^= rotated(int.from_bytes(block, "little") * 0xCC9E2D51, 15) * 0x1B873593 & MASK
        if len(block) == 4:
            state = (rotated(state, 13) * 5 + 0xE6546B64) & MASK
    state ^= len(content)
    for shift, factor in (16, 0x85EBCA6B), (13, 0xC2B2AE35), (16, 1):
        state = (state ^ state >> shift) * factor & MASK
    return min(state, 2**32 - state) % PARTITIONS


def text(string):
    return struct.pack(">i", len(string.encode())) + string.encode()


def plain(*contents):
    return [(NULL, b"") if content is None else (0, content) for content in contents]


def structure(frames=()):
    return [(BEGIN, b""), *frames, (END, b"")]


def message(head, frames, flags=0):
    frames = [(WHOLE | flags, head), *frames]
    frames[-1] = (frames[-1][0] | FINAL, frames[-1][1])
    return b"".join(struct.pack("<iH", 6 + len(content), bits) + content for bits, content in frames)


class JavaError(Exception):
    """The name of an exception that the member reports."""


class NoAnswer(Exception):
    """The member waits for the owner of a partition, which is silent."""


class Map:
    """Entries as (value, time to live, expiration) by (partition, key), the one that was written first at the front.

    The partition is the one that the client names: a member does not compare it with the key.
    """

    def __init__(self, options):
        self.entries, self.options = {}, options
        self.partitions = [{} for _ in range(PARTITIONS)]

    def get(self, slot):
        value, _, expiration = self.entries.get(slot, (None, 0, 0))
        return value if expiration > time.time() * 1000 else None

    def put(self, slot, value, ttl):
        """A negative time to live stands for that of the map, and 0 for none."""
        ttl = ttl if ttl >= 0 else self.options.time_to_live * 1000
        self.entries.pop(slot, None)
        self.partitions[slot[0]][slot[1]] = True
        expiration = int(time.time() + ttl / 1000) * 1000
        self.entries[slot] = (value, ttl // 1000 * 1000, expiration) if ttl > 0 else (value, FOREVER, FOREVER)
        if len(self.entries) > self.options.capacity:
            del self.entries[next(iter(self.entries))]

    def fetch_keys(self, partition, pointers):
        """Gives two keys at a time, so that clients have to follow the pointers; a table that has grown adds a pair."""
        keys = list(self.partitions[partition])
        (index, size), earlier, found = struct.unpack("<ii", pointers[-8:]), pointers[:-8], []
        if size not in (-1, len(keys)):
            earlier = pointers
        index = min(index, len(keys) - 1)
        while index >= 0 and len(found) < 2:
            found += [keys[index]] if self.get((partition, keys[index])) else []
            index -= 1
        return b"", plain(earlier + struct.pack("<ii", index, len(keys))) + structure(plain(*found))

    def call(self, method, partition, fixed, key, *values):
        """Returns the parameters of the reply: those of a fixed size, and the frames."""
        if method == 0x37:
            return self.fetch_keys(partition, key)
        if self.options.silent_key and partition == partition_of(bytes(8) + text(self.options.silent_key)):
            raise NoAnswer
        slot = partition, key
        old, (ttl,) = self.get(slot), struct.unpack("<q", fixed[-8:])
        match method:
            case 0x02:  # get
                return b"", plain(old)
            case 0x05:  # replaceIfSame; as objects, two byte arrays are equal only if they are empty
                is_same = old == values[0] and (self.options.format == "BINARY" or old[8:] == bytes(4))
                if is_same:
                    self.put(slot, values[1], -1)
                return bytes([is_same]), []
            case 0x0E:  # putIfAbsent
                if old is None:
                    self.put(slot, values[0], ttl)
                return b"", plain(old)
            case 0x0F:  # set
                self.put(slot, values[0], ttl)
                return b"", []
            case 0x1D if old is None:  # getEntryView
                return bytes(8), plain(None)
            case 0x1D:
                _, ttl, expiration = self.entries[slot]
                expiration = -1 if self.options.no_statistics else expiration
                idle = self.options.max_idle * 1000 or FOREVER
                numbers = struct.pack("<10q", 0, -1, expiration, -1, -1, -1, -1, 0, ttl, idle)
                return struct.pack("<q", idle), structure(plain(numbers, key, old))
            case 0x43:  # setTtl
                if old is not None:
                    self.put(slot, old, ttl)
                return bytes([old is not None]), []
        raise JavaError("java.lang.UnsupportedOperationException")


class Connection(asyncio.Protocol):
    def __init__(self, options, maps):
        self.options, self.maps = options, maps
        self.address = structure(plain(struct.pack("<i", options.port), b"127.0.0.1"))
        self.buffer, self.frames, self.is_greeted, self.is_authenticated = bytearray(), [], False, False

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.buffer += data
        if not self.is_greeted and len(self.buffer) >= 3:
            assert self.buffer[:3] == b"CP2"
            self.buffer, self.is_greeted = self.buffer[3:], True
        requests = []
        while len(self.buffer) >= 6:
            length, flags = struct.unpack_from("<iH", self.buffer)
            if len(self.buffer) < length:
                break
            self.frames.append(bytes(self.buffer[6:length]))
            del self.buffer[:length]
            if flags & FINAL:
                requests.append(self.frames)
                self.frames = []
        self.transport.write(b"".join(self.answer(*frames) for frames in reversed(requests)))

    def answer(self, head, *frames):
        kind, number, partition = struct.unpack_from("<iqi", head)
        try:
            fixed, rest = self.call(kind, partition, head[16:], frames)
        except NoAnswer:
            return b""
        except JavaError as error:
            cause = structure(plain(bytes(4), str(error).encode(), b"scripted") + structure())
            return message(struct.pack("<iqb", 0, number, 0), structure(cause))
        reply = message(struct.pack("<iqb", kind + 1, number, 0) + fixed, rest)
        return self.members_event(number) + reply if kind == 0x0300 else reply

    def call(self, kind, partition, fixed, frames):
        if self.options.starting:
            raise JavaError("com.hazelcast.core.HazelcastInstanceNotActiveException")
        if kind == 0x0100:  # authentication
            self.is_authenticated = frames[0] == b"dev" and b":".join(frames[1:3]).decode() == self.options.login
            if not self.is_authenticated:
                return b"\1" + NULL_UUID + struct.pack("<bi", 1, -1) + NULL_UUID + b"\0", plain(None, b"")
            numbers = b"\0" + UUID + struct.pack("<bi", 1, PARTITIONS) + UUID + b"\0"
            return numbers, self.address + plain(b"5.5.0")
        assert self.is_authenticated
        if kind >> 16 == 0:  # ping, createProxy, addClusterViewListener
            return b"", []
        if frames[0] == b"forbidden":
            raise JavaError("java.security.AccessControlException")
        if self.options.minority:
            raise JavaError("com.hazelcast.splitbrainprotection.SplitBrainProtectionException")
        if frames[0] not in self.maps:
            self.maps[frames[0]] = Map(self.options)
        return self.maps[frames[0]].call(kind >> 8 & 0xFF, partition, fixed, *frames[1:])

    def members_event(self, number):
        member = plain(UUID + b"\0") + self.address + structure() + structure(plain(bytes([5, 5, 0])))
        return message(struct.pack("<iqii", 0x0302, number, -1, 1), structure(structure(member)), EVENT)


async def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int)
    parser.add_argument("--login", default=":", help="USER:PASSWORD")
    parser.add_argument("--capacity", type=int, default=FOREVER, help="the number of entries of a map")
    parser.add_argument("--format", choices=["BINARY", "OBJECT"], default="BINARY", help="in-memory-format")
    parser.add_argument("--no-statistics", action="store_true", help="statistics-enabled=false on a member 4.0")
    parser.add_argument("--time-to-live", type=int, default=0, help="time-to-live-seconds")
    parser.add_argument("--max-idle", type=int, default=0, help="max-idle-seconds; only reported")
    parser.add_argument("--silent-key", help="a key whose partition gets no answers")
    parser.add_argument("--starting", action="store_true", help="the member is not active yet")
    parser.add_argument("--minority", action="store_true", help="split-brain protection refuses the member's calls")
    parser.add_argument("--tls", nargs=2, metavar=("CERTIFICATE", "KEY"))
    parser.add_argument("--tls-clients", help="the authority of the certificates that clients must have")
    options, maps, loop, tls = parser.parse_args(), {}, asyncio.get_running_loop(), None
    if options.tls:
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=options.tls_clients)
        tls.load_cert_chain(*options.tls)
        tls.verify_mode = ssl.CERT_REQUIRED if options.tls_clients else ssl.CERT_NONE
    server = await loop.create_server(lambda: Connection(options, maps), "127.0.0.1", options.port, ssl=tls)
    await server.serve_forever()


asyncio.run(main())
