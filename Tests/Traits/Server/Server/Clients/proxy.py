#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Five clients share a lock through two servers behind the nginx of the manual, while each part fails in turn.

It runs in a network namespace of its own, and needs nginx, nft and redis-server. Redis writes each change to disk.
"""

import contextlib
import os
import pathlib
import re
import signal
import sys
import threading
import time

import lab

if os.environ.get("HOLDFAST_NAMESPACE") != "own":
    os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], os.environ | {"HOLDFAST_NAMESPACE": "own"})

LEASE = 4
ADDRESSES = {"redis": "10.0.0.5", "server 1": "10.0.0.11", "server 2": "10.0.0.12", "curl": "10.0.1.99"} | {
    client: f"10.0.1.{number}" for number, client in enumerate(lab.WORKERS, 1)
}
processes = {}
is_over = threading.Event()


def launch(part):
    if part == "redis":
        options = ["--bind", ADDRESSES[part], "--protected-mode", "no", "--appendonly", "yes", "--appendfsync", "always"]
        processes[part] = lab.start("redis-server", *options)
    elif part == "nginx":
        processes[part] = lab.start("nginx", "-e", "nginx.log", "-p", os.getcwd(), "-c", "nginx.conf")
    else:
        processes[part] = lab.serve(f"{ADDRESSES[part]}:8600")[0]


def prepare():
    lab.output("ip", "link", "set", "lo", "up")
    for address in ADDRESSES.values():
        lab.output("ip", "address", "add", f"{address}/32", "dev", "lo")
    rules = "type filter hook input priority 0; ip saddr @cut drop; ip daddr @cut drop;"
    lab.output("nft", f"table ip lab {{ set cut {{ type ipv4_addr; }}; chain input {{ {rules} }}; }}")
    os.mkdir("tls")
    lab.output(
        *["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=locks"],
        *["-keyout", "tls/holdfast.key", "-out", "tls/holdfast.pem"],
        *["-addext", "subjectAltName=" + ",".join(f"IP:{address}" for address in ADDRESSES.values())],
    )
    for variable in ("SSL_CERT_FILE", "CURL_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"):
        os.environ[variable] = os.path.abspath("tls/holdfast.pem")
    os.environ["HOLDFAST_STORE"] = f"redis://{ADDRESSES['redis']}"
    printed = re.search(r"```nginx\n(.*?)```", lab.text(lab.PROJECT / "Docs/Operations/Server.md"), re.DOTALL)[1]
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    pathlib.Path("nginx.conf").write_text(
        f"user root; daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {paths}\n{printed}}}"
    )


def work(client):
    while not is_over.is_set():
        url = f"https://{ADDRESSES[client]}/holdfast"
        processes[client] = lab.start(*lab.WORKERS[client], "job", str(LEASE), "1.5", HOLDFAST_URL=url)
        if processes[client].wait() != 0:
            time.sleep(0.5)


@contextlib.contextmanager
def fault(kind, part):
    if kind == "cut off":
        lab.output("nft", f"add element ip lab cut {{ {ADDRESSES[part]} }}")
        yield
        lab.output("nft", "flush set ip lab cut")
    elif kind == "stopped":
        process = processes[part]
        lab.send(signal.SIGSTOP, process)
        yield
        lab.send(signal.SIGCONT, process)
    else:
        lab.send(signal.SIGKILL if kind == "killed" else signal.SIGTERM, processes[part])
        yield
        if part not in lab.WORKERS:
            processes[part].wait(60)
            launch(part)


def await_new_holder(client=None):
    known = max((token for token, _ in lab.writes("job")), default=0)

    def has_come():
        token, worker = (lab.writes("job") or [(0, None)])[-1]
        return token > known and client in (None, worker)

    lab.until(f"{client or 'a client'} gets the lock", has_come, limit=90)


def dead_machine(name, url):
    """Prints after how many seconds the lock of a stream ends whose packets stop."""
    options = ["--interface", ADDRESSES["curl"], "-H", f"Authorization: Bearer {os.environ['HOLDFAST_TOKEN']}"]
    lab.start("curl", "-fsN", *options, "-d", f"name={name}&lease={LEASE}", f"{url}/v1/locks/hold", log=name)
    lab.until("curl has the lock", lambda: "held" in lab.text(name))
    with fault("cut off", "curl"):
        start = time.monotonic()
        lab.output("holdfast", "run", "--wait", "40s", name, "--", "true")
        print(f"{name}: the stream of a dead machine held its lock for {time.monotonic() - start:.1f} s", flush=True)


def main():
    prepare()
    for part in ("redis", "server 1", "server 2", "nginx"):
        launch(part)
    dead_machine("direct", f"http://{ADDRESSES['server 1']}:8600")
    retries = pathlib.Path("/proc/sys/net/ipv4/tcp_retries2")  # of this namespace
    usual = retries.read_text()
    retries.write_text("5")
    dead_machine("nginx", f"https://{ADDRESSES['server 1']}/holdfast")
    retries.write_text(usual)
    for client in lab.WORKERS:
        threading.Thread(target=work, args=(client,), daemon=True).start()
    short, long, kinds = 2, LEASE + 3, ("killed", "stopped", "cut off")
    plan = [(part, kind, long) for part in lab.WORKERS for kind in kinds]
    plan += [(part, kind, seconds) for part, seconds in (("server 1", short), ("server 2", long)) for kind in (*kinds, "terminated")]
    plan += [("redis", kind, seconds) for seconds in (short, long) for kind in kinds] + [("nginx", "killed", short)]
    failed = False
    for part, kind, seconds in plan:
        await_new_holder(part if part in lab.WORKERS else None)
        first = len(lab.writes("job"))
        with fault(kind, part):
            time.sleep(seconds)
        await_new_holder()
        late = [worker for index, worker in lab.overlaps("job") if index >= first]
        # A program that was stopped beyond its lease writes before it notices that. Only the fencing token helps.
        fenced = [worker for worker in late if (worker, kind) == (part, "stopped")]
        failed |= len(late) > len(fenced)
        print(f"{part} {kind} for {seconds} s: {len(late) - len(fenced)} overlaps, {len(fenced)} late writes of a stopped holder", flush=True)
    print(f"{len(plan)} faults, {len({token for token, _ in lab.writes('job')})} holders, {len(lab.writes('job'))} writes")
    return failed


with lab.directory():
    try:
        sys.exit(main())
    finally:
        is_over.set()
