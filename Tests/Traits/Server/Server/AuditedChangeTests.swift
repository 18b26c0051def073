// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastAudit
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Changes beside an audit log that cannot be written")
struct AuditedChangeTests {
    private static let key = #"{"cache":"products","key":"a/1","reason":"r"}"#
    private static let changes = [
        "caches/remove": key, "caches/value": key,
        "caches/invalidate": #"{"cache":"products","all":true,"reason":"r"}"#,
        "tokens/create": #"{"name":"ci","role":"locker"}"#, "tokens/revoke": #"{"name":"viewer","reason":"r"}"#,
        "locks/revoke": #"{"name":"held","force":true,"reason":"r"}"#, "jobs/pause": #"{"name":"job","reason":"r"}"#,
    ]
    private static let request = #""request":"0b2c8f7e3a534d0c9c9e5f3f6d2a7b11""#
    private static let holds = #""holds":[{"name":"held",\#(request)}]"#

    @Test("The first change whose write fails is refused, and locks go on", arguments: changes.keys.sorted())
    func firstChange(_ path: String) async throws {
        try await AdminServer.run { server async throws in
            let lock = #"{"name":"held","lease":600,\#(Self.request)}"#
            #expect(try await server.send("locks/acquire", lock).status == 200)
            let clients = TestDirectory.text(of: server.accessPath)
            try await server.whileAuditFails { () async throws in
                for _ in 0..<2 {
                    let answer = try await server.send(path, Self.changes[path])
                    #expect(answer.status == 503 && answer["code"] == "auditUnavailable", "\(answer.text)")
                }
                #expect(server.tier.counts.removals == 0 && server.tier.counts.invalidations == 0)
                #expect(TestDirectory.text(of: server.accessPath) == clients)
                #expect(try await server.send("holds/renew", #"{"lease":600,\#(Self.holds)}"#).status == 200)
                #expect(try await server.send("holds/release", "{\(Self.holds)}").status == 200)
                #expect(try await server.send("locks/acquire", #"{"name":"other"}"#).status == 200)
                #expect(try await server.send("caches").status == 200)
            }
        }
    }

    @Test("Changes go on when the log can be written again, which also says which ones were not made")
    func recovery() async throws {
        let log = try await AdminServer.run { server async throws in
            #expect(try await server.send("caches").status == 200)
            try await server.whileAuditFails { () async throws in
                #expect(try await server.send("caches/remove", Self.key).status == 503)
            }
            try await eventually("changes are still refused") {
                try await server.send("caches/remove", Self.key).status == 200
            }
        }
        #expect([log.first?.code, log.last?.outcome] == ["auditUnavailable", "ok"])
        #expect(log.count { $0.outcome == "ok" } == 1)
    }

    @Test("holdfast-serve has a change in its log before it answers, and only an option lets one pass unrecorded")
    func program() async throws {
        try await TestDirectory().serverScript(
            TestDirectory.requestFunctions + #"""
                set -- /v1/locks/revoke -d name=a -d force=true -d reason=stuck
                serve --audit killed.log
                answers 200 "$@"; kill -9 $S
                grep -q 'change.begin.*stuck' killed.log || fail "$(cat killed.log)"
                holdfast audit verify killed.log >/dev/null || exit 1
                # broken OPTION…: starts a server whose log cannot be opened any more
                broken() { rm -rf audit.log; serve --audit audit.log "$@"; await test -s audit.log; rm audit.log; mkdir audit.log; }
                broken; answers 503 "$@"; kill -9 $S
                broken --audit-strict; answers 503 "$@"; kill -9 $S
                broken --audit-kinds access; answers 200 "$@"; kill -9 $S
                broken --audit-allow-unrecorded-changes; answers 200 "$@"
                """#
        )
    }
}
#endif
