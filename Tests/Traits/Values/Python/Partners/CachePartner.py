# SPDX-License-Identifier: Apache-2.0
"""Shares caches with Swift through each library: write|check|write-random|check-random PORT CACHE.

`write` stores a value of each kind at the key CACHE-LIBRARY:KIND for 100 seconds. `check` reads these keys. Both print what is not as expected: LIBRARY<tab>KIND<tab>VALUE.
"""
import asyncio
import datetime
import decimal
import sys
import uuid

import RandomValues

HOST = "127.0.0.1"
MISSING = "missing"
VALUES = {
    "integer": 42,
    "negative": -7,
    "digit": 5,
    "large": 2**70,
    "true": True,
    "false": False,
    "none": None,
    "float": 1.5,
    "text": "Grüße 日本 👩‍👩‍👧",
    "digits": "12",
    "bytes": b"\x00\xff!_|:",
    "datetime": datetime.datetime(2026, 2, 3, 4, 5, 6, 789000, tzinfo=datetime.UTC),
    "date": datetime.date(2026, 2, 3),
    "timedelta": datetime.timedelta(days=1, seconds=2),
    "decimal": decimal.Decimal("12.50"),
    "uuid": uuid.UUID("12345678-1234-5678-1234-567812345678"),
    "nested": {"name": "x", "sizes": [1, 2.5, None], "more": {"a": {"b": True}}},
    "tuple": (1, "a"),
    "long": ["the same text again and again"] * 200,
}


def django(port, options=None):
    from django.conf import settings

    if not settings.configured:
        settings.configure(CACHES={"default": {}})
    from django.utils.module_loading import import_string

    backend = "django_redis.cache.RedisCache" if options is not None else "django.core.cache.backends.redis.RedisCache"
    cache = import_string(backend)(f"redis://{HOST}:{port}/0", {"KEY_PREFIX": "shop", "VERSION": 3, "OPTIONS": options or {}})
    return (lambda key, value: cache.set(key, value, 100)), (lambda key: cache.get(key, MISSING))


def cachelib(port):
    from cachelib import RedisCache

    cache = RedisCache(HOST, port, key_prefix="lib_")
    return (lambda key, value: cache.set(key, value, 100)), (lambda key: cache.get(key) if cache.has(key) else MISSING)


def flask(port):
    from flask import Flask
    from flask_caching import Cache

    cache = Cache(Flask("app"), config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_HOST": HOST, "CACHE_REDIS_PORT": port})
    return (lambda key, value: cache.set(key, value, 100)), (lambda key: cache.get(key) if cache.has(key) else MISSING)


def dogpile(port):
    from dogpile.cache import make_region
    from dogpile.cache.api import NO_VALUE

    arguments = {"host": HOST, "port": port, "redis_expiration_time": 100}
    region = make_region().configure("dogpile.cache.redis", expiration_time=60, arguments=arguments)

    def get(key):
        value = region.get(key)
        return MISSING if value is NO_VALUE else value

    return region.set, get


def aiocache(port, serializer="JsonSerializer"):
    import aiocache as library

    async def use(method, *arguments, **options):
        cache = library.Cache(library.Cache.REDIS, endpoint=HOST, port=port, namespace="api", serializer=getattr(library.serializers, serializer)())
        try:
            return await getattr(cache, method)(*arguments, **options)
        finally:
            await cache.close()

    def get(key):
        return asyncio.run(use("get", key)) if asyncio.run(use("exists", key)) else MISSING

    return (lambda key, value: asyncio.run(use("set", key, value, ttl=100))), get


def cashews(port, **options):
    from cashews import Cache

    async def use(method, *arguments, **more):
        cache = Cache()
        cache.setup(f"redis://{HOST}:{port}/0", **options)
        await cache.init()
        try:
            return await getattr(cache, method)(*arguments, **more)
        finally:
            await cache.close()

    return (lambda key, value: asyncio.run(use("set", key, value, expire=100))), (lambda key: asyncio.run(use("get", key, default=MISSING)))


def compressor(name):
    return {"COMPRESSOR": f"django_redis.compressors.{name}"}


def serializer(name):
    return {"SERIALIZER": f"django_redis.serializers.{name}"}


LIBRARIES = {
    "django": lambda port: django(port),
    "django-redis": lambda port: django(port, {}),
    "django-redis, zlib": lambda port: django(port, compressor("zlib.ZlibCompressor")),
    "django-redis, gzip": lambda port: django(port, compressor("gzip.GzipCompressor")),
    "django-redis, LZ4": lambda port: django(port, compressor("lz4.Lz4Compressor")),
    "django-redis, JSON": lambda port: django(port, serializer("json.JSONSerializer")),
    "django-redis, MessagePack": lambda port: django(port, serializer("msgpack.MSGPackSerializer")),
    "cachelib": cachelib,
    "Flask-Caching": flask,
    "dogpile.cache": dogpile,
    "aiocache": aiocache,
    "aiocache, pickle": lambda port: aiocache(port, "PickleSerializer"),
    "cashews": cashews,
    "cashews, signed": lambda port: cashews(port, secret="canary"),
    "cashews, SHA-256, gzip": lambda port: cashews(port, secret="canary", digestmod="sha256", compress_type="gzip"),
}


def use(command, library, port, name):
    write, read = LIBRARIES[library](port)
    if command.endswith("-random"):
        RandomValues.use(command, library, name, write, read)
        return
    for kind, value in VALUES.items():
        key = f"{name}:{kind}"
        try:
            if command == "write":
                write(key, value)
                continue
            found = read(key)
        except Exception as error:  # noqa: BLE001 - whatever the library cannot store or read
            found = error
        if type(found) is not type(value) or found != value:
            print(library, kind, repr(found)[:60], sep="\t")


def main():
    command, port, name = sys.argv[1:]
    for library in LIBRARIES:
        use(command, library, int(port), f"{name}-{library.replace(', ', '-')}")


main()
