# SPDX-License-Identifier: Apache-2.0
"""Writes valid pickles of all types and protocols into a folder, as a beginning for the fuzzer: FOLDER."""
import collections
import datetime
import decimal
import pathlib
import pickle
import sys
import uuid

shared = ["a"]
time = datetime.datetime(2024, 2, 29, 12, 30, 45, 123456)
values = [
    [None, True, 1, -1, 70_000, 2**40, 2**70, 1.5, "ä\n\\", b"\xff", bytearray(b"a")],
    [(), (1,), (1, 2), (1, 2, 3), (1, 2, 3, 4), {"a": {}, 1: []}, {1, 2}, frozenset([(3,)])],
    [time, time.replace(tzinfo=datetime.UTC), time.date(), time.time(), datetime.timedelta(-1, 5)],
    [decimal.Decimal("1.50"), uuid.UUID(int=2**100)],
    [collections.OrderedDict(a=1), collections.defaultdict(list, a=shared), shared, shared],
]
for index, value in enumerate(values):
    for protocol in range(6):
        pathlib.Path(sys.argv[1], f"value{index}-{protocol}").write_bytes(pickle.dumps(value, protocol))
