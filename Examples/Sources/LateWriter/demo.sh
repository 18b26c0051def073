#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Plays a worker that sleeps for longer than its lease, and writes when another one has the lock.
set -eu
cd "$(dirname "$0")"

export HOLDFAST_STORE="$POSTGRES_URL"
sql() { psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 --set VERBOSITY=terse "$POSTGRES_URL" "$@"; }

# acquire LEASE: waits for the lock, and prints its fencing token. Nothing renews the lease.
acquire() { holdfast acquire --lease "$1" --wait 30s invoices/42 | sed -E 's/.*"fencingToken": ?([0-9]+).*/\1/'; }

# pay WORKER TOKEN
pay() {
    if sql --set worker="$1" --set token="$2" --file pay.sql 2>&1; then echo "$1 has committed"; else echo "$1 was refused"; fi | grep .
}

sql --command 'CREATE TABLE payment (invoice integer, worker text)'

first=$(acquire 1s)
echo "worker-a has the lock, and falls asleep"
second=$(acquire 30s)
echo "worker-b has the lock"
echo "worker-a wakes up"
pay worker-a "$first"
pay worker-b "$second"

payers=$(sql --command 'SELECT worker FROM payment')
if [ "$payers" = worker-b ]; then echo "ok: 2 workers, 1 payment, by worker-b"; else
    echo "failed: paid by: $payers"
    exit 1
fi
