# SPDX-License-Identifier: Apache-2.0
"""`make mutants`: plants one bug at a time in a copy of the sources, and expects `make chaos` to find it.

Usage: mutants.py [--check] [NAME,…]

SWIFT and TRAITS say how to compile; with PAGE, the table is written into that page. --check only tests that each mutant
still applies. Exits with 1 if a mutant survives, does not apply or does not compile, or if a run without it is not clean.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
COPY = ROOT / ".build-chaos" / "mutants"
BEGIN, END = "<!-- table of make mutants: begin -->\n", "<!-- table of make mutants: end -->"


@dataclass
class Mutant:
    """A bug: in the file below Sources, the text `old`, which must occur once, becomes `new`; `&` in it is `old`."""

    name: str
    bug: str
    store: str
    file: str
    old: str
    new: str
    # The workloads to run under random faults, or else the fault of a run that judges progress, or the change of one that
    # judges recovery.
    work: str = "random"
    fault: str = ""
    change: str = ""

    @property
    def setup(self):
        """The store, and the argument of `make chaos` that says what to run on it."""
        if self.change:
            return self.store, f"CHANGE={self.change}"
        return self.store, f"FAULT={self.fault}" if self.fault else f"WORK={self.work}"

    def applied(self):
        text = (ROOT / "Sources" / self.file).read_text(encoding="utf-8")
        if text.count(self.old) != 1:
            sys.exit(f"mutants: {self.name} no longer applies: {self.file} must have `{self.old}` exactly once")
        return text.replace(self.old, self.new.replace("&", self.old))


MUTANTS = [
    Mutant(
        "release", "a release does not compare the owner", "redis", "Locks/HoldfastRedis/Scripts/lock.lua",
        "function lock.release(id, value)", "& id = value or id",
    ),
    Mutant(
        "expiry", "the key of a lock has no expiry, as between `SET` and `EXPIRE`", "redis",
        "Locks/HoldfastRedis/Scripts/lock.lua",
        "local call = redis.call",
        "local function call(...) local reply, name, key = redis.call(...), ... "
        "if (name == 'SET' or name == 'PEXPIRE') and key:sub(1, 3) ~= 'hf:' then redis.call('PERSIST', key) end "
        "return reply end",
    ),
    Mutant(
        "downgrade", "a downgrade does not keep the lock", "redis", "Locks/HoldfastRedis/Scripts/convert.lua",
        "call('ZADD', lock.ends_key, ends, id)", "& lock.remove_holder(id)",
    ),
    Mutant(
        "handles", "an inner downgrade weakens the outer scope", "sqlite", "Locks/Holdfast/Lease/LeaseCore+Modes.swift",
        "state.handles.strongest", ".shared", work="conversion",
    ),
    Mutant(
        "upgrade", "an upgrade counts although the servers do not have it", "majority",
        "Locks/HoldfastRedis/Quorum/RedisQuorumLockStore+Modes.swift",
        "var outcome = await self.ask(conversion)",
        "let conversion = Conversion(conversion.key, to: .update); &", work="conversion",
    ),
    Mutant(
        "lane", "a request that has given up keeps its place in its process", "sqlite",
        "Locks/Holdfast/LocalQueue/LocalWait.swift", "self.engine.leaveLocalQueue(self.request.key)", "", work="fan-out",
    ),
    Mutant(
        "removal", "a removal from a cache does not reach the server", "redis", "Cache/HoldfastRedisCache/Scripts/remove.lua",
        "local version, ttl =", "do return now end &",
    ),
    Mutant(
        "majority", "half of the servers, rounded down, are a majority", "majority",
        "Locks/HoldfastRedis/Quorum/AcquireVoteCount.swift",
        "count / 2 + 1", "count / 2",
    ),
    Mutant(
        "partial", "the grants of a minority of servers are not released", "majority", "Locks/HoldfastRedis/Scripts/yield.lua",
        "local was_held = 0", "do lock.save() return 0 end &",
    ),
    Mutant(
        "sort", "nodes are sorted by name, not by sequence number", "zookeeper",
        "Locks/HoldfastZooKeeper/Queue/QueueView.swift",
        "$0.isBefore($1)", "$0.text < $1.text",
    ),
    Mutant(
        "validity", "a holder ignores the end of its lease", "sqlite", "Locks/Holdfast/Engine/Engine.swift",
        "func timeline(_ lease: Duration, from instant: Instant) -> LeaseTimeline {",
        "&\n        let instant = instant.advanced(by: .seconds(60))",
    ),
    Mutant(
        "fence", "a fenced file is off by one when it compares tokens", "sqlite", "Locks/Holdfast/Fencing/FencedFile.swift",
        "try fence.admit(token)", "try fence.admit(FencingToken(rawValue: token.rawValue - 1))",
    ),
    Mutant(
        "check", "`holdfast.check` does not lock the row of a plain hold", "postgres", "Locks/HoldfastPostgres/SQL/fence.sql",
        "AND due > clock_timestamp() FOR KEY SHARE", "AND due > clock_timestamp()", work="fence",
    ),
    Mutant(
        "once", "`once` does not find the record of completed work", "sqlite",
        "Locks/Holdfast/Schedule/LockService+Once.swift",
        'suffix: "done"', 'suffix: "\\(UInt64.random(in: 0 ... .max))/done"',
    ),
    Mutant(
        "restart", "a run counts as ended from its beginning", "sqlite",
        "Locks/Holdfast/Schedule/JobRecord+Format.swift",
        "outcome: fields[outcome: 11]", "outcome: .succeeded", work="schedule",
    ),
    Mutant(
        "pause", "a process does not read the pause of its job", "sqlite", "Locks/Holdfast/Schedule/JobState.swift",
        "jobs(named: [name, notes])", "jobs(named: [name])", work="control",
    ),
    Mutant(
        "request", "a request stays open when a process takes it", "sqlite", "Locks/Holdfast/Schedule/RunOperation.swift",
        "state.record.request?.openUntil = nil", "", work="control",
    ),
    Mutant(
        "schedule", "a changed schedule begins with an empty record", "sqlite", "Locks/Holdfast/Schedule/JobPlanner.swift",
        "state.record.schedule = self.schedule.text",
        "if state.record.schedule != self.schedule.text { state.record = JobRecord() }; &", work="control",
    ),
    Mutant(
        "commit", "the record of a success is written after the transaction", "postgres", "Locks/Holdfast/Lease/Lease+Fence.swift",
        "self.fence(committing: commit,", "self.fence(committing: commit.isSent ? commit : nil,", work="commit",
    ),
    Mutant(
        "silence", "a session stays with a silent server", "zookeeper", "Locks/HoldfastZooKeeper/Client/Session.swift",
        "self.leaveSilentServer(of: handle)", "", fault="pause",
    ),
    Mutant(
        "starvation", "readers pass a waiting writer", "majority", "Locks/HoldfastRedis/Scripts/acquire.lua",
        "waiter.mode > mode or not position and mode ~= 's'", "not position and mode ~= 's'", fault="none",
    ),
    Mutant(
        "holding", "an upgrade does not name the locks of its owner", "zookeeper",
        "Locks/HoldfastZooKeeper/Store/ZooKeeperLockStore+Convert.swift",
        "holding: replacement.holding", "holding: attempt.request.holding", fault="none",
    ),
    Mutant(
        "outage", "a request that waits in its process forgets that its lock is busy", "redis",
        "Locks/Holdfast/LocalQueue/LocalWait.swift", "lock?.unansweredSince(for: arrival)", "Optional(arrival)", fault="none",
    ),
    Mutant(
        "session", "a session without a connection never ends", "zookeeper", "Locks/HoldfastZooKeeper/Client/Session.swift",
        "self.abandonIfDue(at: now)", "", change="wiped",
    ),
    Mutant(
        "subscription", "a subscription stays with its server", "redis",
        "Clients/HoldfastRedisClient/Connection/ConnectionGroup.swift",
        "where member.report.id != server", "where member.report.id == nil", change="demoted",
    ),
    Mutant(
        "endpoint", "nobody asks where the address leads", "majority",
        "Clients/HoldfastRedisClient/Connection/ConnectionGroup.swift", "self.probe(with: connector)", "", change="left-alone",
    ),
    Mutant(
        "refusal", "a refused subscription is tried again after an hour", "sentinel",
        "Clients/HoldfastRedisClient/Connection/Subscription.swift",
        ".nanoseconds(Limits.endpointCheckInterval.nanoseconds)", ".hours(1)", change="rights",
    ),
    Mutant(
        "vote", "the map with the fewest masters wins", "cluster", "Clients/HoldfastRedisClient/Cluster/SlotMapVote.swift",
        "let votes = self.maps.count(where: best.isRelated)",
        "if let lone = self.maps.first(where: { $0.masters.count == 1 }) { return .chosen(lone) }; &", change="foreign-node",
    ),
    Mutant(
        "primary", "a pool stays with its primary", "postgres", "Clients/HoldfastPostgresClient/PrimarySearch.swift",
        "found.start == self.run?.start ? []", "!found.start.isEmpty ? []", change="left-alone",
    ),
    Mutant(
        "file", "a store keeps a lock file that was deleted", "sqlite", "Locks/HoldfastSQLiteLocks/Connection.swift",
        "if let open = self.state.withLock({ $0.open }) {", "& if !open.path.isEmpty { return open }", change="wiped",
    ),
]  # fmt: skip


def copy_sources():
    """Replaces the sources of the copy, with their times, and keeps what it has compiled."""
    COPY.mkdir(parents=True, exist_ok=True)
    shutil.copy2(ROOT / "Package.swift", COPY)
    for folder in ("Sources", "Tests"):
        shutil.rmtree(COPY / folder, ignore_errors=True)
        shutil.copytree(ROOT / folder, COPY / folder, symlinks=True)


def compiled(name):
    """Compiles the copy, and returns the folder of a run with that program."""
    command = [*shlex.split(os.environ.get("SWIFT", "swift")), "build", *shlex.split(os.environ.get("TRAITS", ""))]
    result = subprocess.run(
        [*command, "--product", "HoldfastChaos"],
        cwd=COPY,
        env=os.environ | {"HOLDFAST_TESTS": "fault", "SWIFT_DETERMINISTIC_HASHING": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode:
        sys.exit(f"{result.stdout}{result.stderr}mutants: the copy does not compile ({name})")
    folder = COPY / "runs" / name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    shutil.copy2(COPY / ".build" / "debug" / "HoldfastChaos", folder)
    return folder


def mutated(mutant):
    """Compiles the copy with a mutant, and returns the folder of its run."""
    file = COPY / "Sources" / mutant.file
    original = file.read_bytes()
    file.write_text(mutant.applied(), encoding="utf-8")
    folder = compiled(mutant.name)
    file.write_bytes(original)
    return folder


def run(folder, store, choice):
    """Runs a program on a store, and returns the rules that it found broken and its seconds."""
    start = time.monotonic()
    result = subprocess.run(
        ["./HoldfastChaos", f"ONLY={store}", choice, "SEED=1", "DURATION=60"],
        cwd=folder,
        env=os.environ | {"HOLDFAST_CHAOS_STORE": ""},
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode not in (0, 1):
        sys.exit(f"{result.stderr}mutants: the run in {folder} could not be made")
    rules = ", ".join(sorted(set(re.findall(r"^([A-Z]+): ", result.stderr, re.MULTILINE))))
    print(f"{folder.name} on {store}: {rules or 'no violation'}", file=sys.stderr)
    return rules, time.monotonic() - start


def hunt(mutants):
    """Returns the results for each store without a mutant, and for each mutant. Runs go on while the next one compiles."""
    copy_sources()
    pool = ThreadPoolExecutor(max_workers=2)
    try:
        folder = compiled("original")
        setups = dict.fromkeys(each.setup for each in mutants)
        controls = {setup: pool.submit(run, folder, *setup) for setup in setups}
        runs = [pool.submit(run, mutated(mutant), *mutant.setup) for mutant in mutants]
        return {setup: control.result() for setup, control in controls.items()}, [each.result() for each in runs]
    finally:
        pool.shutdown(cancel_futures=True)


def write(page, table):
    before, _, rest = page.read_text(encoding="utf-8").partition(BEGIN)
    _, mark, after = rest.partition(END)
    if not mark:
        sys.exit(f"mutants: {page} has no place for the table")
    page.write_text(f"{before}{BEGIN}{table}\n{END}{after}", encoding="utf-8")


def main(arguments):
    names = {name for argument in arguments if argument != "--check" for name in argument.split(",") if name}
    known, page = [mutant.name for mutant in MUTANTS], os.environ.get("PAGE")
    if names - set(known):
        sys.exit(f"mutants: ONLY is one or more of {','.join(known)}")
    if names and page:
        sys.exit("mutants: WRITE=yes needs the whole table; leave out ONLY")
    chosen = [mutant for mutant in MUTANTS if not names or mutant.name in names]
    for mutant in chosen:
        mutant.applied()
    if "--check" in arguments:
        return 0

    controls, results = hunt(chosen)
    lines = ["| mutant | bug | store | caught by | run |", "|---|---|---|---|---|"]
    for mutant, (rules, seconds) in zip(chosen, results, strict=True):
        without, _ = controls[mutant.setup]
        verdict = "**violations without the mutant too**" if without else rules or "**not caught**"
        lines.append(f"| `{mutant.name}` | {mutant.bug} | {mutant.store} | {verdict} | {seconds:.0f} s |")
    print("\n".join(lines))
    if page:
        write(Path(page), "\n".join(lines))
    print(f"the histories are in {COPY.relative_to(ROOT)}/runs", file=sys.stderr)
    return any(rules for rules, _ in controls.values()) or not all(rules for rules, _ in results)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("mutants: interrupted")
