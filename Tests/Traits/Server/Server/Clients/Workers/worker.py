# SPDX-License-Identifier: Apache-2.0
"""worker.py NAME LEASE SECONDS: appends the fencing token to NAME.log while it holds the lock. The others do the same."""

import sys
import time

import holdfast

name, lease, seconds = sys.argv[1], float(sys.argv[2]), float(sys.argv[3])
try:
    with holdfast.lock(name, lease=lease) as lock, open(f"{name}.log", "ab", buffering=0) as log:
        end = time.monotonic() + seconds
        while not lock.lost.wait(0.02) and time.monotonic() < end:
            log.write(b"%d python\n" % lock.token)
except holdfast.LockLost:
    sys.exit(76)
except holdfast.LockError:
    sys.exit(69)
