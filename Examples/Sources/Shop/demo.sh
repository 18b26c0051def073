#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Starts the shop on a free port, uses each route, and ends it as a deployment would.
set -eu
log=$(mktemp)
HOLDFAST_STORE=memory: Shop 0 >"$log" 2>&1 &
shop=$!
trap 'kill "$shop" 2>/dev/null || true; rm -f "$log"' EXIT
until grep -q 'listening' "$log" && grep -q 'leading' "$log"; do
    kill -0 "$shop" || { cat "$log"; exit 1; }
    sleep 0.1
done
address=$(sed -n 's/.*listening on \([0-9.:]*\).*/\1/p' "$log")

# expect METHOD PATH TEXT
expect() {
    answer=$(curl -sS --noproxy '*' -X "$1" "http://$address/$2")
    echo "$1 /$2: $answer"
    case $answer in *"$3"*) ;; *) echo "failed: expected $3" && exit 1 ;; esac
}
expect GET products/7 '"price":10'
expect PUT price/12 changed
expect GET products/7 '"price":12'
expect POST stock 99
expect POST messages/1 'done'
expect POST messages/1 'done before'
expect GET limited allowed
expect GET health/ready pass
curl -sS --noproxy '*' "http://$address/metrics" | grep '^holdfast_job_due'
kill "$shop"
wait "$shop"
echo "ok: all routes, a leader, a schedule, and a clean shutdown"
