# SPDX-License-Identifier: Apache-2.0
"""A worker that holds its lock over /v1/locks/hold, by the rules of Docs/Reference/HTTP.md."""

import contextlib
import http.client
import json
import os
import sys
import threading
import time
import urllib.request

name, lease, seconds = sys.argv[1], float(sys.argv[2]), float(sys.argv[3])


def post(path, **body):
    headers = {"Authorization": "Bearer " + os.environ["HOLDFAST_TOKEN"]}
    request = urllib.request.Request(f"{os.environ['HOLDFAST_URL']}/v1/{path}", json.dumps(body).encode(), headers)
    return urllib.request.urlopen(request, timeout=60)


def follow():
    global valid_until
    with contextlib.suppress(OSError, http.client.HTTPException):
        for line in stream:
            if line.strip() and json.loads(line)["state"] != "release_requested":
                break
            valid_until = time.monotonic() + held["expires_in_s"]
    valid_until = 0


try:
    stream = post("locks/hold", name=name, lease=lease)
    held = json.loads(stream.readline())
    token = held["fencing_token"]
except (OSError, http.client.HTTPException, ValueError, KeyError):
    sys.exit(69)
valid_until, end = time.monotonic() + held["expires_in_s"], time.monotonic() + seconds
threading.Thread(target=follow, daemon=True).start()
with open(f"{name}.log", "ab", buffering=0) as log:
    while time.monotonic() < min(valid_until, end):
        log.write(f"{token} stream\n".encode())
        time.sleep(0.02)
is_lost = valid_until < end
if "request" in held and not is_lost:
    with contextlib.suppress(OSError, http.client.HTTPException):
        post("holds/release", holds=[{"name": name, "request": held["request"]}])
os._exit(76 if is_lost else 0)  # without waiting for the thread that reads
