# SPDX-License-Identifier: Apache-2.0
"""Locks of a Holdfast server. Copy this file into your project; it needs Python 3.9 and no packages.

    import holdfast

    with holdfast.lock("invoices/42") as lock:
        for invoice in invoices:
            lock.check()  # raises LockLost if another program may have the lock
            storage.write(invoice, fencing_token=lock.token)

$HOLDFAST_URL is the address of the server, by default http://127.0.0.1:8600, and $HOLDFAST_TOKEN your token.
"""

import contextlib
import http.client
import json
import os
import threading
import time
import urllib.error
import urllib.request
import uuid

LONGEST_CALL = 10  # seconds that the server waits in one call; short, so that one that hangs is left soon
LONGEST_OUTAGE = 30  # seconds without an answer after which a request for a lock fails
MARGIN = 0.1  # the part of the lease that is left for the work to stop


class LockError(Exception):
    """The server refused the request, or did not answer."""


class LockTimeout(LockError):
    """The lock did not become free in time."""


class LockLost(LockError):
    """The lock ended before the work did."""


@contextlib.contextmanager
def lock(name, *, wait=None, lease=30, **options):
    """Holds a lock for the time of a `with` block, or of a function that it decorates.

    `wait` is how many seconds to wait for the lock, by default without a limit. `lease` is after how many seconds the lock
    ends if this program dies. `options` are members of the request, such as `mode="shared"` or `label="worker 3"`.
    """
    held = _acquire({**options, "name": name, "lease": lease}, wait)
    for job in (held._renew, held._watch):
        threading.Thread(target=job, name=f"lock {name}", daemon=True).start()
    try:
        yield held
        held.check()
    finally:
        was_held = held._release()
    if not was_held:
        raise LockLost(f"the lock '{name}' was lost")


class Lock:
    """A lock that this program holds."""

    def __init__(self, name, request, lease):
        self.name = name
        self.token = 0  # the fencing token: send it with each write, and let the storage refuse lower ones
        self.lost = threading.Event()  # is set when the lock is lost
        self.wanted = threading.Event()  # is set when an operator asks for the lock: end the work soon
        self._lease = lease
        self._holds = [{"name": name, "request": request}]
        self._ended = threading.Event()
        self._valid_until = 0.0
        self._renew_every = 0.0
        self._renew_at = 0.0

    def check(self):
        """Raises `LockLost` if the lock is lost."""
        if self.lost.is_set() or time.monotonic() >= self._valid_until:
            self.lost.set()
            raise LockLost(f"the lock '{self.name}' was lost")

    def _extend(self, sent, answer):
        # Counted from when the request was sent, because the answer may have taken long.
        self._valid_until = sent + answer.get("waited_s", 0) + answer["expires_in_s"] * (1 - MARGIN)
        self._renew_every = answer["renew_every_s"]
        self._renew_at = sent + answer.get("waited_s", 0) + self._renew_every

    def _watch(self):
        # Apart from the renewals, because a call can take longer than its time-out, for example to look up a name.
        while not self._ended.wait(max(0, self._valid_until - time.monotonic())):
            if time.monotonic() >= self._valid_until:
                self.lost.set()
                return

    def _renew(self):
        while not self._ended.wait(max(0, self._renew_at - time.monotonic())) and not self.lost.is_set():
            sent = time.monotonic()
            status, answer = _call("holds/renew", {"holds": self._holds, "lease": self._lease}, self._renew_every)
            if status == 200:
                self._extend(sent, answer)
                if answer["results"][0].get("release_requested"):
                    self.wanted.set()
            elif status == 410 and not self._ended.is_set():
                self.lost.set()
            else:
                self._renew_at = time.monotonic() + self._renew_every / 10

    def _release(self):
        """Returns False if the server says that the lock was lost before."""
        self._ended.set()
        for attempt in range(3):
            status, _ = _call("holds/release", {"holds": self._holds}, 5)
            if status in (200, 410):
                # After a lost answer, 410 can mean that the first call has released the lock.
                return status == 200 or attempt > 0
            time.sleep(attempt)
        return True  # the lock ends with its lease


def _acquire(body, wait):
    status = 0
    started = answered = time.monotonic()
    held = Lock(body["name"], str(uuid.uuid4()), body["lease"])
    try:
        while True:
            sent = time.monotonic()
            left = LONGEST_CALL if wait is None else max(0, started + wait - sent)
            body.update(held._holds[0], wait=min(left, LONGEST_CALL))
            status, answer = _call("locks/acquire", body, body["wait"] + 5)
            now = time.monotonic()
            if status == 200:
                held.token = int(answer["fencing_token"])
                held._extend(sent, answer)
                if now < held._renew_at:
                    return held
                # The answer came too late. The same request restarts the lease.
                status, answer = 0, {"detail": "the server does not answer in time", "retry_after": 0}
            if status == 202 or answer.get("code") == "busy":
                answered = now
                if wait is not None and now >= started + wait:
                    raise LockTimeout(f"the lock '{held.name}' is not free")
            elif status == 410:  # the lock came and ended while no answer arrived
                held._holds[0]["request"] = str(uuid.uuid4())
            elif now - answered < LONGEST_OUTAGE and _is_worth_repeating(status, answer):
                time.sleep(float(answer.get("retry_after", 0.5)))
            else:
                raise LockError(answer.get("detail") or f"the server answered with status {status}")
    except BaseException:
        if status in (0, 202):
            _call("holds/release", {"holds": held._holds}, 5)  # the request may be in the queue
        raise


def _is_worth_repeating(status, answer):
    return status in (0, 429, 503) or (status >= 500 and not answer.get("outcome_known"))


def _call(path, body, timeout):
    """Returns the status and the JSON object of the answer; the status is 0 if there was no answer."""
    request = urllib.request.Request(
        os.environ.get("HOLDFAST_URL", "http://127.0.0.1:8600").rstrip("/") + "/v1/" + path,
        data=json.dumps(body).encode(),
        headers={"Content-Type": "application/json", "User-Agent": "python"},
    )
    if os.environ.get("HOLDFAST_TOKEN"):
        request.add_header("Authorization", "Bearer " + os.environ["HOLDFAST_TOKEN"])
    try:
        with urllib.request.urlopen(request, timeout=timeout) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        with error, contextlib.suppress(OSError, http.client.HTTPException, ValueError):
            return error.code, {"retry_after": error.headers.get("Retry-After", 0.5), **json.load(error)}
        return error.code, {}  # from a proxy
    except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
        return 0, {"detail": f"the server does not answer: {error}"}
