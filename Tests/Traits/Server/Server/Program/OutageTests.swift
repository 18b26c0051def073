// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Testing

/// The alerts that follow an outage take minutes; `Outage/run` tests them.
@Suite("The server in an outage of its store")
struct OutageTests {
    private static let redis = """
        redis() {
            redis-server --port 0 --unixsocket "$D/r.sock" --save '' --requirepass sesame >/dev/null & R=$!
            await test -S r.sock
        }
        has() { curl -fsm 9 "$U/metrics" >metrics || exit 1; grep -q "^holdfast_$1{.*} $2" metrics; }
        trap 'kill -9 $R $S' EXIT
        export HOLDFAST_STORE="redis+unix://:sesame@$D/r.sock?timeout=60s"

        """

    @Test("a silent store: the log says so without a scrape, and a scrape gets an answer without old figures")
    func silent() async throws {
        try await TestDirectory().serverScript(
            Self.redis + """
                redis; serve
                await has lock_holders 0
                kill -STOP $R
                await grep -q 'the store fails.*no answer' serve.log
                has store_up 0 && has lock_survey_age_seconds && ! has lock_holders || exit 2
                kill -CONT $R
                await grep -q 'the store works again' serve.log
                has store_up 1 && await has lock_holders 0 || exit 3
                [ "$(grep -c 'the store fails' serve.log)" = 1 ] && ! grep sesame serve.log
                """
        )
    }

    @Test("a store that can be read and refuses locks is down, and checks are not counted as requests")
    func refusing() async throws {
        try await TestDirectory().serverScript(
            Self.redis + """
                redis
                REDISCLI_AUTH=sesame redis-cli -s r.sock config set maxmemory 1 >/dev/null
                serve
                await grep -q 'the store fails.*\\(OOM\\|memory\\)' serve.log
                has store_up 0 && await has lock_holders 0 && ! grep acquisitions_total metrics
                """
        )
    }

    @Test("a store that grants locks and does not list them is up, without figures")
    func unreadable() async throws {
        try await TestDirectory().serverScript(
            Self.redis + """
                redis
                REDISCLI_AUTH=sesame redis-cli -s r.sock acl setuser default -scan >/dev/null
                serve
                await eval 'has store_up 1 && grep -q "does not list them.*NOPERM" serve.log'
                ! has lock_holders && ! grep 'the store fails' serve.log
                """
        )
    }

    @Test("the server does not start if alerts could not arrive")
    func start() async throws {
        try await TestDirectory().serverScript(
            """
            refused() {
                timeout 60 "$HOLDFAST-serve" --listen 127.0.0.1:0 "--alerts-$1" "$2" 2>serve.log
                [ $? = 78 ] && grep -q -e "--alerts-$1.*$3" serve.log && ! grep sesame serve.log || exit 1
            }
            refused webhook 127.0.0.1:1/sesame 'URL'
            refused alertmanager http://ops:sesame@ 'no host'
            refused command no-such-program 'not found'
            refused command "$D" 'directory'
            printf '#!/no/shell\\n' >notify; refused command ./notify 'not executable'
            chmod +x notify; refused command ./notify 'interpreter'
            """
        )
    }
}
#endif
