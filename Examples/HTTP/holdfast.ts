// SPDX-License-Identifier: Apache-2.0
/**
 * Locks of a Holdfast server. Copy this file into your project; it needs Node 22, Deno or Bun, and no packages.
 *
 *     import { withLock } from "./holdfast.ts";
 *
 *     await withLock("invoices/42", async (lock) => {
 *         const invoice = await fetch(url, { signal: lock.signal });    // ends when the lock is lost
 *         await storage.write(invoice, { fencingToken: lock.token });
 *     });
 *
 * $HOLDFAST_URL is the address of the server, by default http://127.0.0.1:8600, and $HOLDFAST_TOKEN your token.
 */
import { env } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

export interface LockOptions {
    /** How many seconds to wait for the lock; without a limit if it is missing. */
    wait?: number;
    /** After how many seconds the lock ends if this program dies; 30 if it is missing. */
    lease?: number;
    /** Ends the wait for the lock. */
    signal?: AbortSignal;
    mode?: string;
    label?: string;
    priority?: number;
}

export interface Lock {
    readonly name: string;
    /** The fencing token: send it with each write, and let the storage refuse lower ones. */
    readonly token: bigint;
    /** Is aborted when the lock is lost; the reason is a `LockError` with the code `lost`. */
    readonly signal: AbortSignal;
}

/** The code is `timeout`, `lost`, `unavailable`, or one of the server, such as `deadlock`. */
export class LockError extends Error {
    readonly code: string;

    constructor(code: string, message: string) {
        super(message);
        this.name = "LockError";
        this.code = code;
    }
}

interface Hold {
    name: string;
    request: string;
}

/** What is known of a lock; times are in seconds. */
interface Grant {
    token: bigint;
    validUntil: number;
    renewAt: number;
    renewEvery: number;
}

const longestCall = 10; // seconds that the server waits in one call; short, so that one that hangs is left soon
const longestOutage = 30; // seconds without an answer after which a request for a lock fails
const margin = 0.1; // the part of the lease that is left for the work to stop

/** Holds a lock while `work` runs. Throws a `LockError` if the lock was not acquired, or was lost before the end. */
export async function withLock<T>(
    name: string,
    work: (lock: Lock) => Promise<T> | T,
    options: LockOptions = {},
): Promise<T> {
    const { wait = Infinity, lease = 30, signal, ...members } = options;
    const hold = { name, request: crypto.randomUUID() as string };
    const grant = await acquire(hold, { ...members, lease }, wait, signal);
    const lost = new AbortController();
    const ended = new AbortController();
    const loseLock = () => lost.abort(new LockError("lost", `the lock '${name}' was lost`));
    const renewals = renew(hold, lease, grant, ended.signal).then((isLost) => isLost && loseLock());
    try {
        const result = await work({ name, token: grant.token, signal: lost.signal });
        if (now() >= grant.validUntil) loseLock();
        ended.abort();
        if (!lost.signal.aborted && !(await release(hold))) loseLock();
        lost.signal.throwIfAborted();
        return result;
    } catch (error) {
        ended.abort();
        if (!lost.signal.aborted) await release(hold);
        throw error;
    } finally {
        await renewals;
    }
}

async function acquire(hold: Hold, members: object, wait: number, signal?: AbortSignal): Promise<Grant> {
    const deadline = now() + wait;
    let answered = now();
    let status = 0;
    try {
        while (true) {
            signal?.throwIfAborted();
            const sent = now();
            const seconds = Math.min(Math.max(0, deadline - sent), longestCall);
            const reply = await call("locks/acquire", { ...members, ...hold, wait: seconds }, seconds + 5, signal);
            const { answer } = reply;
            status = reply.status;
            if (status === 200) {
                const grant = { token: BigInt(answer.fencing_token), ...times(answer, sent) };
                if (now() < grant.renewAt) return grant;
                // The answer came too late. The same request restarts the lease.
                if (now() - answered >= longestOutage) throw new LockError("unavailable", "the server answers too late");
            } else if (status === 202 || answer.code === "busy") {
                answered = now();
                if (answered >= deadline) throw new LockError("timeout", `the lock '${hold.name}' is not free`);
            } else if (status === 410) {
                hold.request = crypto.randomUUID(); // the lock came and ended while no answer arrived
            } else if (reply.isWorthRepeating && now() - answered < longestOutage) {
                await sleep(reply.retryAfter * 1000, undefined, { signal });
            } else {
                throw new LockError(answer.code ?? "unavailable", answer.detail ?? `the server answered with ${status}`);
            }
        }
    } catch (error) {
        if (status === 0 || status === 202) await release(hold); // the request may be in the queue
        throw signal?.aborted ? signal.reason : error;
    }
}

/** Renews a lock until `ended`. Returns true if the lock is lost. */
async function renew(hold: Hold, lease: number, grant: Grant, ended: AbortSignal): Promise<boolean> {
    while (true) {
        const rest = Math.max(0, Math.min(grant.renewAt, grant.validUntil) - now());
        await sleep(rest * 1000, undefined, { signal: ended }).catch(() => {});
        const sent = now();
        if (ended.aborted) return false;
        if (sent >= grant.validUntil) return true;
        const timeout = Math.min(grant.validUntil - sent, grant.renewEvery);
        const { status, answer } = await call("holds/renew", { holds: [hold], lease }, timeout, ended);
        if (status === 410) return !ended.aborted;
        if (status === 200) Object.assign(grant, times(answer, sent));
        else grant.renewAt = now() + grant.renewEvery / 10;
    }
}

/** Returns false if the server says that the lock was lost before. */
async function release(hold: Hold): Promise<boolean> {
    for (let attempt = 0; attempt < 3; attempt++) {
        await sleep(attempt * 500);
        const { status } = await call("holds/release", { holds: [hold] }, 5);
        // After a lost answer, 410 can mean that the first call has released the lock.
        if (status === 200 || status === 410) return status === 200 || attempt > 0;
    }
    return true; // the lock ends with its lease
}

const now = () => performance.now() / 1000;

/** Counted from when the request was sent, because the answer may have taken long. */
function times(answer: any, sent: number) {
    const start = sent + (answer.waited_s ?? 0);
    const renewEvery = answer.renew_every_s;
    return { validUntil: start + answer.expires_in_s * (1 - margin), renewAt: start + renewEvery, renewEvery };
}

/** Sends a request. The status is 0 if there was no answer. */
async function call(path: string, body: object, timeout: number, signal?: AbortSignal) {
    const limits = [AbortSignal.timeout(Math.ceil(timeout * 1000)), ...(signal ? [signal] : [])];
    const headers: Record<string, string> = { "Content-Type": "application/json", "User-Agent": "javascript" };
    if (env.HOLDFAST_TOKEN) headers.Authorization = `Bearer ${env.HOLDFAST_TOKEN}`;
    const url = `${(env.HOLDFAST_URL ?? "http://127.0.0.1:8600").replace(/\/+$/, "")}/v1/${path}`;
    let status = 0;
    let retryAfter = 0.5;
    let answer: any = {};
    try {
        const response = await fetch(url, {
            method: "POST", headers, body: JSON.stringify(body), signal: AbortSignal.any(limits),
        });
        retryAfter = Number(response.headers.get("Retry-After")) || retryAfter;
        const text = await response.text();
        status = response.status;
        answer = JSON.parse(text);
    } catch (error) {
        if (status < 400) [status, answer] = [0, { detail: `the server does not answer: ${error}` }];
    }
    const isWorthRepeating = [0, 429, 503].includes(status) || (status >= 500 && !answer.outcome_known);
    return { status, answer, retryAfter, isWorthRepeating };
}
