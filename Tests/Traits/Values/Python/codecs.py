# SPDX-License-Identifier: Apache-2.0
"""Measures Python's codecs with the JSON value on stdin, as `holdfast bench codecs` does; --median sums up its lines."""

import functools
import json
import pickle
import statistics
import sys
import timeit

import msgpack
import orjson


def microseconds(call):
    count, seconds = timeit.Timer(call).autorange()
    return round(seconds / count * 1e6, 2)


def measure():
    value = json.load(sys.stdin)
    codecs = {
        "msgpack (Python)": (msgpack.packb, msgpack.unpackb),
        "orjson (Python)": (orjson.dumps, orjson.loads),
        "pickle (Python)": (pickle.dumps, pickle.loads),
    }
    for name, (encode, decode) in codecs.items():
        packed = encode(value)
        encoding = microseconds(functools.partial(encode, value))
        decoding = microseconds(functools.partial(decode, packed))
        print(json.dumps({"codec": name, "bytes": len(packed), "encode_us": encoding, "decode_us": decoding}))


def median():
    rounds = {}
    for line in map(json.loads, sys.stdin):
        rounds.setdefault(line["codec"], []).append(line)
    for name, lines in rounds.items():
        encoding, decoding = (statistics.median(line[key] for line in lines) for key in ("encode_us", "decode_us"))
        print(f"{name:20} {lines[0]['bytes']:6} bytes  encode {encoding:8.2f} µs  decode {decoding:8.2f} µs")


median() if "--median" in sys.argv else measure()
