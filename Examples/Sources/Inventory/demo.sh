#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Workers with their locks on three servers, and their cache on Redis. LOCKS is zookeeper, the default, or redlock.
set -eu

work=$(mktemp -d) servers='' workers='' victim=''
# shellcheck source=/dev/null
. "$(dirname "$0")/servers.sh"
# shellcheck disable=SC2086
trap 'kill -KILL $servers $workers 2>/dev/null || true; wait; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

kind=${LOCKS:-zookeeper}
case $kind in
    zookeeper | redlock) "start_$kind" ;;
    *) echo "LOCKS is zookeeper or redlock" >&2 && exit 64 ;;
esac
export HOLDFAST_CACHES_STORE="$REDIS_URL?prefix=$kind:" DATABASE="$work"

start() {
    Inventory "$@" &
    workers="$workers $!"
}
finish() {
    for worker in $workers; do wait "$worker"; done
    workers=''
}

echo "three servers of $kind have the locks, and a Redis has the cache"
echo
echo "three readers share a lock, and a writer waits for them"
for number in 1 2 3; do start "worker-$number" quote; done
sleep 0.6
start worker-4 change
finish
start worker-1 quote
finish

echo
echo "two workers take two locks in opposite orders; holdfast graph:"
start worker-1 move a b
start worker-2 move b a
status=0 tries=0
while [ "$status" != 77 ] && [ $((tries += 1)) -le 50 ]; do
    sleep 0.2
    holdfast graph 'shelves/*' >"$work/graph" 2>&1 && status=0 || status=$?
done
sed 's/^/    /' "$work/graph"
finish

echo
echo "one of the three servers goes silent while the workers change and read prices"
for number in 1 2 3; do start "worker-$number" work; done
sleep 1.5
kill -STOP "$victim"
finish

echo
if [ "$status" = 77 ]; then echo "ok: on $kind, a deadlock was drawn and ended, and the work outlasted a silent server"; else
    echo "failed: holdfast graph has not seen the deadlock"
    exit 1
fi
