// SPDX-License-Identifier: Apache-2.0
import { appendFileSync } from "node:fs";
import { argv, exit } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { type Lock, LockError, withLock } from "./holdfast.ts";

const [name, lease, seconds] = argv.slice(2);
async function work(lock: Lock) {
    const end = performance.now() + Number(seconds) * 1000;
    while (!lock.signal.aborted && performance.now() < end) {
        appendFileSync(`${name}.log`, `${lock.token} typescript\n`);
        await sleep(20);
    }
}
await withLock(name, work, { lease: Number(lease) }).catch((error) => {
    if (!(error instanceof LockError)) throw error;
    exit(error.code === "lost" ? 76 : 69);
});
