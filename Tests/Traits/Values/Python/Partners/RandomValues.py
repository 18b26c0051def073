# SPDX-License-Identifier: Apache-2.0
"""Seeded values that Swift reads and writes again, for the commands write-random and check-random of CachePartner.py."""
import collections
import datetime
import decimal
import random
import uuid
import zoneinfo

import markupsafe
import pytz
from django.utils.safestring import SafeString

COUNT = 12
WORDS = ["", "12", "true", "Grüße 👩‍👩‍👧", "\u00e9", "e\u0301", '"\\\n\0', "\ufeffa"]
ZONES = ["Europe/Berlin", "America/St_Johns", "Australia/Lord_Howe", "UTC", "Etc/GMT+1"]


def moment(rng):
    """A time in UTC, in whole milliseconds, which Django's JSON has."""
    return datetime.datetime(1950, 1, 1, tzinfo=datetime.UTC) + datetime.timedelta(milliseconds=rng.randrange(5 * 10**12))


def order(rng, library):
    """What Swift reads as an Order, in the types that the serializer of the library has."""
    key = uuid.UUID(int=rng.getrandbits(128))
    value = {
        "id": key,
        "number": rng.getrandbits(64),
        "name": rng.choice(WORDS),
        "discount": rng.choice([None, 5.0]),
        "weight": rng.random(),
        "ratio": rng.choice([0.1, 2.5]),
        "total": decimal.Decimal(rng.randrange(10**6) * 10 + 9) / 100,
        "placed": moment(rng),
        "wait": datetime.timedelta(microseconds=rng.randrange(-(10**12), 10**12)),
        "tags": {rng.choice(WORDS)},
        "counts": {rng.getrandbits(63): None},
        "owners": {key: "a"},
        "sizes": {"small": True},
        "flags": {False: 1},
    }
    if "JSON" in library:
        return value | {"tags": list(value["tags"]), "owners": {str(key): "a"}}
    zone = rng.choice([zoneinfo.ZoneInfo, pytz.timezone])(rng.choice(ZONES))
    return value | {
        "name": rng.choice([SafeString, markupsafe.Markup])(value["name"]),
        "placed": value["placed"].astimezone(rng.choice([zone, zone, pytz.FixedOffset(-90)])),
        "counts": collections.OrderedDict(value["counts"]),
        "owners": collections.defaultdict(list, value["owners"]),
        "flags": collections.Counter(value["flags"]),
    }


def anything(rng, library):
    """What Swift reads as a PythonValue."""
    values = [None, True, 1, 1.0, -0.0, 1e16, 1e-7, rng.random() * 10 ** rng.randrange(-30, 30), 2**64 - 1, -(2**63), *WORDS]
    if "MessagePack" in library:
        values += [b"12", float("inf")]
    elif "JSON" in library or library == "aiocache":
        values += [2**70 + 1, -(10**40)]
    else:
        berlin = zoneinfo.ZoneInfo("Europe/Berlin")
        values += [b"12", float("nan"), 2**70 + 1, (1, 2), {3}, {1: 2}, decimal.Decimal("12.50"), moment(rng).date()]
        values += [moment(rng).astimezone(berlin), datetime.datetime(2026, 10, 25, 2, 30, fold=rng.randrange(2), tzinfo=berlin)]
    return [{word: rng.choice(values) for word in rng.sample(WORDS, 5)} for _ in range(3)]


def use(command, library, name, write, read):
    rng = random.Random(45)
    has_types = "MessagePack" not in library and library != "aiocache"
    for index in range(COUNT):
        values = {"any": anything(rng, library)} | ({"order": order(rng, library)} if has_types else {})
        if command == "write-random":
            write(f"{name}:swift{index}-copy", read(f"{name}:swift{index}"))
        for kind, value in values.items():
            key = f"{name}:{kind}{index}"
            if command == "write-random":
                write(key, value)
                continue
            own, copy = read(key), read(f"{key}-copy")
            if (repr(own) != repr(copy)) if kind == "any" else (own != copy):
                print(library, f"{kind}{index}", f"{own!a} became {copy!a}"[: 900 if index == 0 else 20], sep="\t")
