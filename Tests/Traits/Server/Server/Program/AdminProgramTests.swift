// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Testing

@Suite("Caches, tokens and limits in holdfast-serve")
struct AdminProgramTests {
    private static let functions = #"""
        # has STATUS URL OPTION…
        has() { status=$1; shift; [ "$(curl -so body -m 60 -w '%{http_code}' "$@")" = "$status" ]; }
        answers() { has "$@" || fail "$*: $(cat body)"; }
        trap 'kill -9 $R $S $FIRST' EXIT

        """#

    @Test("A store of caches that hangs and restarts affects neither locks nor readiness, and its gauges follow it")
    func cacheStore() async throws {
        try await TestDirectory().serverScript(
            Self.functions + #"""
                redis() {
                    redis-server --port 0 --unixsocket "$D/r.sock" --save '' --maxmemory 64mb >/dev/null & R=$!
                    await holdfast cache set products 42 1 --store "$CACHES" >/dev/null 2>&1
                }
                gauge() { answers 200 $U/metrics; grep -q "^holdfast_cache_tier_$1{tier=.*} $2" body; }
                CACHES="redis+unix://$D/r.sock?timeout=2s"
                serve --caches-store "$CACHES"
                answers 503 $U/v1/caches; answers 200 $U/readyz
                redis
                await gauge capacity_bytes '6.\?7108864'; gauge bytes '[1-9]' || exit 2
                await has 200 "$U/v1/caches/keys?cache=products"; grep -q '"key":"42"' body || exit 3
                kill -STOP $R
                answers 503 $U/v1/caches/remove -d 'cache=products&key=42&reason=test'
                answers 200 $U/readyz; answers 200 $U/v1/locks/acquire -d name=a
                await eval '! gauge bytes'
                kill -9 $R; wait $R; redis
                await has 200 $U/v1/caches/remove -d 'cache=products&key=42&reason=test'
                grep -q '"found":true' body && await gauge bytes '[1-9]'
                """#
        )
    }

    @Test("Settings for caches that would have no effect stop the start, and `none` turns the routes off")
    func settings() async throws {
        try await TestDirectory().serverScript(
            Self.functions + #"""
                refused() {
                    timeout 60 "$HOLDFAST-serve" --listen 127.0.0.1:0 "$@" 2>refusal
                    [ $? = 78 ] && grep -q -e "$1" refusal || fail "$*: $(cat refusal)"
                }
                refused --caches-store sqlite:other.db
                refused --caches-store nonsense://x
                refused --caches-bus "file:$D/bus"
                refused --key-rate-limit often
                serve --store "file:$D/store" --caches-store none
                answers 404 $U/v1/caches; grep -q noCaches body
                """#
        )
    }

    @Test("Two servers and the command lose no token, a revocation ends a stream, and a key has one limit at both")
    func twoServers() async throws {
        try await TestDirectory().serverScript(
            Self.functions + #"""
                ADMIN="Authorization: Bearer $(holdfast tokens new admin --role administrator --file access.json)"
                serve --access access.json --key-rate-limit 1/1h+0; FIRST=$S V=$U
                serve --access access.json --key-rate-limit 1/1h+0
                for n in 1 2 3 4 5 6; do
                    curl -so a$n -H "$ADMIN" -d "name=a$n&role=locker" $U/v1/tokens/create & jobs="$jobs $!"
                    curl -so b$n -H "$ADMIN" -d "name=b$n&role=locker" $V/v1/tokens/create & jobs="$jobs $!"
                    holdfast tokens new c$n --role locker --file access.json >c$n & jobs="$jobs $!"
                done
                wait $jobs
                [ "$(grep -c sha256 access.json)" = 19 ] || fail "$(cat a? b?)"
                CLIENT="Authorization: Bearer $(grep -o 'hf_[a-z0-9_]*' a1)"
                curl -sN -H "$CLIENT" -d name=nightly $U/v1/locks/hold >stream &
                await grep -q held stream
                answers 429 $V/v1/locks/acquire -H "$ADMIN" -d name=nightly
                answers 200 $U/v1/tokens/revoke -H "$ADMIN" -d 'name=a1&reason=test'
                answers 401 $U/v1/locks -H "$CLIENT"
                await grep -q lost stream
                await has 401 $V/v1/locks -H "$CLIENT"
                """#
        )
    }

    @Test("The page, the metrics, doctor and top have one verdict on a full Redis, which invalidating all mends")
    func verdict() async throws {
        try await TestDirectory().serverScript(
            Self.functions + #"""
                redis-server --port 0 --unixsocket "$D/r.sock" --save '' >/dev/null & R=$!
                export HOLDFAST_STORE="redis+unix://$D/r.sock?timeout=20s"
                says() { answers 200 $U/$1; grep -q "$2" body; }
                await test -S r.sock
                for n in $(seq 100); do printf '{"key":"%d","value":"%0100000d"}\n' $n 0; done | holdfast cache warm pages - || exit 2
                serve
                await says metrics 'holdfast_health{status="well"} 1'
                redis-cli -s r.sock config set maxmemory 8mb
                await says health '"kind":"tierFull"'
                says metrics 'holdfast_health_problems{kind="tierFull"} 1' || exit 3
                holdfast doctor | grep 'shared tier is full' || exit 4
                holdfast top --count 1 2>&1 | grep 'shared tier is full' || exit 5
                answers 200 $U/v1/caches/invalidate -d '{"cache":"pages","all":true,"reason":"full"}'
                await says 'v1/caches/show?cache=pages' '"freed":{"entries":100,"done":true'
                await says health '"status":"well"'
                """#
        )
    }

    @Test("On a Redis that evicts, top and the server show the caches, and no lock is granted")
    func eviction() async throws {
        try await TestDirectory().serverScript(
            Self.functions + #"""
                redis-server --port 0 --unixsocket "$D/r.sock" --save '' --maxmemory-policy allkeys-lru >/dev/null & R=$!
                export HOLDFAST_STORE="redis+unix://$D/r.sock?timeout=20s"
                says() { answers 200 $U/$1; grep -q "$2" body; }
                await test -S r.sock
                echo '{"key":"1","value":"a"}' | holdfast cache warm pages - || exit 2
                holdfast top --list caches --count 1 | grep pages || exit 3
                serve
                await says health '"status":"well"'
                await says v1/caches pages
                answers 502 $U/v1/locks/acquire -d '{"name":"a"}'
                grep -q noeviction body || exit 4
                """#
        )
    }

    @Test("A year is no lifetime of a token, and a client for locks gets a verdict without caches")
    func refusals() async throws {
        try await TestDirectory().serverScript(
            Self.functions + #"""
                ADMIN="Authorization: Bearer $(holdfast tokens new admin --role administrator --file access.json)"
                CI="Authorization: Bearer $(holdfast tokens new ci --role viewer --locks '*' --file access.json)"
                serve --access access.json --caches-store "redis+unix://$D/none.sock"
                for year in 2027 '"2027"' '" 20270101"'; do
                    answers 422 $U/v1/tokens/create -H "$ADMIN" -d '{"name":"a","role":"viewer","expires":'"$year}"
                    grep -q 'looks like a date' body || exit 2
                done
                says() { answers 200 $U/health -H "$1"; grep -q "$2" body; }
                await says "$ADMIN" tierDown; await says "$CI" '"status":"well"'
                """#
        )
    }
}
#endif
