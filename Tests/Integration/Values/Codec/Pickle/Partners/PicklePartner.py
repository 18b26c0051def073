# SPDX-License-Identifier: Apache-2.0
"""Writes and checks pickles of seeded random values: write|check SEED COUNT FILE.

`write` makes COUNT values and writes each with the protocols 0 to 5. `check` makes the same values and compares them with the pickles in
FILE: for each of the pickles that `write` made, one of protocol 4 and one of protocol 2. Each pickle follows its length in four bytes.
"""
import collections
import datetime
import decimal
import math
import pickle
import random
import struct
import sys
import uuid

CHARACTERS = "abc \n\\'\"\x00\x7fäß€\u2028日本\U0001f600"
INTEGERS = [0, -1, 255, 256, 65535, 65536, 2**31 - 1, 2**31, -(2**31), -(2**31) - 1, 2**63 - 1, 2**63, -(2**63), -(2**63) - 1, 2**64, 2**2040]


def text(source):
    return "".join(source.choices(CHARACTERS, k=source.choice([0, 1, 5, 20, 300])))


def integer(source):
    return source.choice([source.choice(INTEGERS), source.randint(-300, 300), source.getrandbits(source.randint(1, 700))])


def timedelta(source):
    return datetime.timedelta(source.randint(-999_999, 999_999), source.randint(0, 86_399), source.randint(0, 999_999))


def date(source):
    return datetime.date.fromordinal(source.randint(1, datetime.date.max.toordinal()))


def time(source):
    offset = datetime.timedelta(minutes=source.randint(-1439, 1439), seconds=source.choice([0, 0, 30]))
    zone = source.choice([None, datetime.UTC, datetime.timezone(offset), datetime.timezone(offset, "X")])
    parts = [source.randint(0, most) for most in (23, 59, 59)]
    return datetime.time(*parts, source.choice([0, 1, 999_999]), tzinfo=zone, fold=source.randint(0, 1))


def number(source):
    return source.choice([0.0, -0.0, 1.5, math.inf, -math.inf, math.nan, 5e-324, source.random(), source.gauss(0, 1e9)])


def scalar(source):
    return source.choice([
        lambda: None,
        lambda: source.random() < 0.5,
        lambda: integer(source),
        lambda: number(source),
        lambda: text(source),
        lambda: source.randbytes(source.choice([0, 1, 10, 255, 256])),
        lambda: date(source),
        lambda: time(source),
        lambda: datetime.datetime.combine(date(source), time(source)),
        lambda: timedelta(source),
        lambda: decimal.Decimal(source.choice(["1.50", "-0", "1E+30", "NaN", "-Infinity", "0.000001", "9" * 40])),
        lambda: uuid.UUID(int=source.choice([0, 1, 2**64 - 1, 2**127, source.getrandbits(128)])),
    ])()


def key(source, depth=2):
    if depth == 0 or source.random() < 0.8:
        return scalar(source)
    return source.choice([tuple, frozenset])(key(source, depth - 1) for _ in range(source.randint(0, 4)))


def value(source, depth=4):
    if depth == 0 or source.random() < 0.4:
        return scalar(source)
    count = source.choice([0, 1, 2, 3, 4, 8])
    kind = source.choice(["list", "tuple", "dict", "set", "frozenset", "ordered", "default", "rows", "shared", "bytearray"])
    if kind in ("list", "tuple"):
        made = [value(source, depth - 1) for _ in range(count)]
        return made if kind == "list" else tuple(made)
    if kind in ("set", "frozenset"):
        return (set if kind == "set" else frozenset)(key(source) for _ in range(count))
    if kind == "rows":
        names = [text(source) for _ in range(count)]
        return [{name: scalar(source) for name in names} for _ in range(count)]
    if kind == "shared":
        return [value(source, depth - 1)] * count
    if kind == "bytearray":
        return bytearray(source.randbytes(count))
    pairs = [(key(source), value(source, depth - 1)) for _ in range(count)]
    if kind == "default":
        return collections.defaultdict(list, pairs)
    return collections.OrderedDict(pairs) if kind == "ordered" else dict(pairs)


def form(some):
    """What of a value must be the same, as something that can be compared."""
    if isinstance(some, (list, tuple)):
        return type(some).__name__, [form(one) for one in some]
    if isinstance(some, (set, frozenset)):
        return type(some).__name__, sorted(repr(form(one)) for one in some)
    if isinstance(some, dict):
        return "dict", [(form(one), form(other)) for one, other in some.items()]
    if isinstance(some, (bytes, bytearray)):
        return "bytes", bytes(some)
    if isinstance(some, float):
        return "float", "nan" if math.isnan(some) else struct.pack(">d", some)
    if isinstance(some, (datetime.time, datetime.datetime)):
        return type(some).__name__, some.replace(tzinfo=None).isoformat(), some.fold, some.utcoffset()
    return type(some).__name__, str(some)


def values(seed, count):
    source = random.Random(int(seed))
    for _ in range(int(count)):
        yield value(source)


def write(seed, count, path):
    with open(path, "wb") as file:
        for one in values(seed, count):
            for protocol in range(6):
                data = pickle.dumps(one, protocol)
                file.write(struct.pack("<I", len(data)) + data)


def check(seed, count, path):
    with open(path, "rb") as file:
        for index, one in enumerate(values(seed, count)):
            for protocol in range(6):
                for written in (4, 2):
                    data = file.read(struct.unpack("<I", file.read(4))[0])
                    # Old protocols lose the fold of a time.
                    expected = pickle.loads(pickle.dumps(pickle.loads(pickle.dumps(one, protocol)), written))
                    found = pickle.loads(data)
                    if form(found) != form(expected):
                        sys.exit(f"value {index}, protocol {protocol} to {written}: {found!r} is not {expected!r}")
        if file.read(1):
            sys.exit("there are more pickles than values")


{"write": write, "check": check}[sys.argv[1]](*sys.argv[2:])
