// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Locks over a stream")
struct HoldStreamTests {
    /// `hold FILE OPTION…` starts curl as `$C`. `is_free` tries the lock.
    private static let functions = """
        hold() { file=$1; shift; curl -sN -d name=nightly -d lease=10m "$@" "$U/v1/locks/hold" >$file & C=$!; }
        is_free() { holdfast run --wait 0 nightly -- true; }

        """

    private static func run(_ script: String, store: String? = nil) async throws {
        try await TestDirectory().serverScript(Self.functions + script, store: store)
    }

    @Test func `the client is the owner, waiters are in the queue, and the stream tells what happens`() async throws {
        try await Self.run(
            #"""
            serve
            hold first -d label=first; await grep -q held first
            hold second -d label=second; await eval 'holdfast show nightly | grep -q second'
            holdfast why nightly | grep -q 'curl (first)' || fail "the client is not the owner"
            [ "$(curl -so late -w '%{http_code}' -d name=nightly -d wait=0.1 $U/v1/locks/hold)" = 409 ] || fail "$(cat late)"
            grep -q '"code":"timeout"' late || fail "$(cat late)"
            holdfast revoke nightly; await grep -q '"state":"release_requested"' first
            curl -fs -d name=nightly -d force=true -d reason=test $U/v1/locks/revoke || fail "revoke"
            await grep -q '"state":"lost"' first
            await grep -q held second
            curl -s $U/metrics | grep -q '^holdfast_lock_losses_total.* 1$' || fail "the loss is not counted"
            kill $C; await is_free
            """#
        )
    }

    @Test(arguments: TestStore.allCases)
    func `a server that ends leaves the lease, and another one takes it over`(_ store: TestStore) async throws {
        let directory = try TestDirectory()
        try await directory.serverScript(
            Self.functions + #"""
                serve
                hold stream; await grep -q held stream
                kill $S; wait $S $C
                id=$(sed -n 's/^{"state":"leaving","request":"\([0-9a-f]*\)".*/\1/p' stream)
                [ -n "$id" ] || fail "the client is not told: $(cat stream)"
                is_free && fail "the lock has ended with the server"
                serve
                hold again -d request=$id; await grep -q held again
                token() { grep -o '"fencing_token":"[0-9]*"' $1; }
                [ "$(token again)" = "$(token stream)" ] || fail "it is another lock"
                """#,
            store: try await store.url(in: directory)
        )
    }

    @Test func `on ZooKeeper, renewals come before the lease ends, and a server ends after it`() async throws {
        let server = try await SharedServers.zooKeeper.value
        try await Self.run(
            #"""
            serve
            id=0b2c8f7e3a534d0c9c9e5f3f6d2a7b11
            await curl -fso answer -d name=nightly -d request=$id $U/v1/locks/acquire
            sent=$(date +%s.%N)
            curl -s -d '{"lease":30,"holds":[{"name":"nightly","request":"'$id'"}]}' $U/v1/holds/renew >answer
            member() { sed "s/.*\"$1\":\([0-9.]*\).*/\1/" answer; }
            awk "BEGIN { exit !($(member renew_every_s) <= $(member expires_in_s)) }" || fail "$(cat answer)"
            # A renewal that was too late promises nothing.
            grep -q '"renewed"' answer || exit 0
            kill $S
            holdfast run nightly -- date +%s.%N >next
            awk "BEGIN { exit !($sent + $(member expires_in_s) < $(cat next)) }" || fail "the lock ended before its lease"
            """#,
            store: "\(server.url)/\(SharedServers.uniqueName())"
        )
    }

    /// A TCP proxy adds no header, but its clients name its address as the host.
    @Test(arguments: [
        "X-Forwarded-For: 10.0.0.7", "Host: locks.example:$PORT", "Host: 10.0.0.7:$PORT", "Host: 127.0.0.1:1",
    ])
    func `a connection that a proxy closes does not release the lock`(header: String) async throws {
        try await Self.run(
            #"""
            serve --insecure
            PORT=${U##*:}
            hold stream -H "\#(header)"; await grep -q held stream
            kill $C; wait $C
            is_free && fail "the lock was released"
            id=$(sed -n 's/.*"request":"\([0-9a-f]*\)".*/\1/p' stream)
            curl -fs -d '{"holds":[{"name":"nightly","request":"'$id'"}]}' $U/v1/holds/release && is_free
            """#
        )
    }

    @Test func `a long wait through a proxy sends bytes, but no line before the lock is held`() async throws {
        try await Self.run(
            #"""
            serve --insecure
            holdfast acquire nightly --lease 10m >/dev/null
            hold gives-up -H 'X-Forwarded-For: 10.0.0.7' -d wait=11; quitter=$C
            hold waits -H 'X-Forwarded-For: 10.0.0.7' -D headers
            wait $quitter; grep -q timeout gives-up || fail "the wait did not fail"
            await test -s waits
            read -r line <gives-up || read -r line <waits && fail "a script would have started: $line"
            grep -q ' 202 ' headers || fail "$(cat headers)"
            holdfast revoke nightly --force >/dev/null
            await grep -q '^ *{"state":"held"' waits
            """#
        )
    }

    @Test func `streams and waits end when the access does, and the lock keeps its lease`() async throws {
        try await Self.run(
            #"""
            token="Authorization: Bearer $(holdfast tokens new ci --role locker --file access.json)"
            holdfast tokens new other --role viewer --file access.json >/dev/null
            serve --access access.json
            hold holder -H "$token"; await grep -q held holder
            hold waiter -H "$token" -d label=stream
            curl -s -H "$token" -d name=nightly -d wait=50 -d label=call $U/v1/locks/acquire >caller &
            await eval '[ "$(holdfast show nightly | grep -c "stream\|call")" = 2 ]'
            holdfast tokens revoke ci --file access.json
            await grep -q '"state":"lost"' holder
            await grep -q unauthorized waiter
            await test -s caller; grep -q unauthorized caller || fail "$(cat caller)"
            holdfast show nightly | grep "stream\|call" && fail "a request still waits"
            ! is_free
            """#
        )
    }
}
#endif
