// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Foundation
import HoldfastAccess
import HoldfastAudit
import Testing

@Suite("The manual's tables of roles, routes and audit actions beside holdfast-serve")
struct DocumentedRouteTests {
    /// What a request for a route sends, and its status for a client that may make it. `@` is the name of the client.
    private struct Sample {
        let route: String
        let status: Int
        /// The body of a POST, or the query of a GET.
        let input: String

        init(_ route: String, _ status: Int = 200, _ input: String = "") {
            (self.route, self.status, self.input) = (route, status, input)
        }

        /// A command that appends `LABEL STATUS` to the file `answers`.
        func command(as client: String, about name: String, label: String) -> String {
            let (path, input) = (self.route.drop { $0 != "/" }, self.input.replacing("@", with: name))
            // The stream of events has no end.
            let request =
                self.route.hasPrefix("POST")
                ? "-d '\(input)' \"$U\(path)\"" : "\(path == "/v1/events" ? "-I" : "") \"$U\(path)?\(input)\""
            return "curl -so /dev/null -m 90 -w '\(label) %{http_code}\\n' --oauth2-bearer \"$(cat \(client))\" "
                + "\(request) >>answers\n"
        }
    }

    private static let request = #""request":"0123456789abcdef0123456789abcdef""#
    private static let samples = [
        Sample("POST /v1/locks/acquire", 200, #"{"name":"@","lease":600,\#(request)}"#),
        Sample("POST /v1/locks/hold", 409, #"{"name":"busy","wait":0}"#),
        Sample("POST /v1/holds/renew", 200, #"{"lease":600,"holds":[{"name":"@",\#(request)}]}"#),
        Sample("POST /v1/holds/convert", 200, #"{"holds":[{"name":"@","mode":"shared",\#(request)}]}"#),
        Sample("POST /v1/holds/release", 200, #"{"holds":[{"name":"@",\#(request)}]}"#),
        Sample("POST /v1/locks/revoke", 202, #"{"name":"busy"}"#),
        Sample("POST /v1/locks/revoke", 200, #"{"name":"@","force":true,"reason":"test"}"#),
        Sample("POST /v1/jobs/run", 404, #"{"name":"@","reason":"test"}"#),
        Sample("POST /v1/jobs/retry", 404, #"{"name":"@","reason":"test"}"#),
        Sample("POST /v1/jobs/pause", 404, #"{"name":"@","reason":"test"}"#),
        Sample("POST /v1/jobs/resume", 404, #"{"name":"@","reason":"test"}"#),
        Sample("POST /v1/jobs/cancel", 404, #"{"name":"@","reason":"test"}"#),
        Sample("POST /v1/jobs/dismiss", 404, #"{"name":"@","time":"2027-04-30T22:00:00Z"}"#),
        Sample("GET /"), Sample("GET /metrics"), Sample("GET /v1/locks"), Sample("GET /v1/events"),
        Sample("GET /v1/locks/why", 200, "name=@"), Sample("GET /v1/locks/leader", 200, "name=@"),
        Sample("GET /v1/jobs"), Sample("GET /v1/caches"), Sample("GET /v1/caches/show", 200, "cache=products"),
        Sample("GET /v1/caches/sizes", 200, "cache=products"), Sample("GET /v1/caches/keys", 200, "cache=products"),
        Sample("GET /v1/caches/explain", 200, "cache=products&key=42"),
        Sample("POST /v1/caches/value", 200, #"{"cache":"products","key":"42"}"#),
        Sample("POST /v1/caches/remove", 200, #"{"cache":"products","key":"@","reason":"test"}"#),
        Sample("POST /v1/caches/invalidate", 200, #"{"cache":"products","tag":"@","reason":"test"}"#),
        Sample("GET /v1/tokens"), Sample("POST /v1/tokens/create", 201, #"{"name":"new-@","role":"viewer"}"#),
        Sample("POST /v1/tokens/revoke", 200, #"{"name":"new-@","reason":"test"}"#),
        Sample("POST /v1/profile", 200, #"{"duration":0.1}"#),
    ]

    private static let start = """
        export HOLDFAST_STORE=file:$D/store
        client() { holdfast tokens new "$1" --role "$2" --file access.json >"$1" || exit 1; }
        holdfast cache set products 42 1 >/dev/null && holdfast acquire busy --lease 10m >/dev/null || exit 1
        trap 'kill $S' EXIT

        """

    /// The rows of the table whose head begins with a text, the head first.
    private static func table(_ head: String, in page: String = "Reference/Server.md") throws -> [[String]] {
        let lines = try String(contentsOfFile: "\(TestDirectory.project)/Docs/\(page)", encoding: .utf8)
            .components(separatedBy: "\n").drop { !$0.hasPrefix(head) }.prefix { $0.hasPrefix("|") }
        try #require(lines.count > 2)
        return lines.filter { !$0.hasPrefix("|--") }.map { line in
            line.components(separatedBy: "|").dropFirst().dropLast().map { $0.trimmingCharacters(in: .whitespaces) }
        }
    }

    private static func code(in cell: String) -> [String] { cell.matches(of: /`([^`]+)`/).map { String($0.1) } }

    @Test("Each role gets an answer from exactly the routes that the tables give it")
    func roles() async throws {
        let roles = try Self.table("| role |")
        let permissions = try Self.table("| permission |").dropFirst()
        let needs = Dictionary(
            uniqueKeysWithValues: permissions.flatMap { row in Self.code(in: row[2]).map { ($0, row[0]) } }
        )
        let routes = Set(allRoutes.map { $0.replacing(" /", with: " /v1/") })
        #expect(Set(needs.keys) == routes.subtracting(["GET /v1/openapi.yaml"]).union(["GET /", "GET /metrics"]))
        #expect(Set(needs.keys) == Set(Self.samples.map(\.route)))
        #expect(permissions.map { $0[0] } == AccessPermission.allCases.map(\.rawValue))
        #expect(roles.dropFirst().flatMap { Self.code(in: $0[0]) } == AccessRole.allCases.map(\.rawValue))

        var (clients, requests, expected) = ("", "", Set<String>())
        for row in roles.dropFirst() {
            let role = Self.code(in: row[0])[0]
            let granted = zip(roles[0], row).filter { $1 == "yes" }.map(\.0)
            clients += "client \(role) \(role)\n"
            requests += "(\n"
            for sample in Self.samples {
                requests += sample.command(as: role, about: role, label: "\(role) \(sample.route)")
                expected.insert(
                    "\(role) \(sample.route) \(granted.contains(needs[sample.route] ?? "") ? sample.status : 403)"
                )
            }
            requests += ") & jobs=\"$jobs $!\"\n"
        }
        let directory = try TestDirectory()
        try await directory.serverScript(
            Self.start + clients + "serve --access access.json\n" + requests + "wait $jobs"
        )
        let answers = Set(directory.text("answers").split(separator: "\n").map(String.init))
        #expect(answers.symmetricDifference(expected).sorted() == [])
    }

    @Test("Each route and command writes exactly the actions that the table gives it")
    func actions() async throws {
        let rows = try Self.table("| action |", in: "Internals/Formats.md").dropFirst()
        let commands = [
            "holdfast revoke": ["busy", "busy --force"], "holdfast cache set": ["products 7 1"],
            "holdfast cache rm": ["products 7"], "holdfast cache invalidate": ["products --tag t"],
            "holdfast jobs": [
                "--run x", "--retry x", "--pause x", "--resume x", "--forget x", "--cancel x",
                "--dismiss x --for 2027-04-30T22:00:00Z",
            ],
        ]
        // Each route has a client of its own, by which its entries are known.
        var script = Self.start + Self.samples.indices.map { "client c\($0) administrator\n" }.joined()
        script += "serve --access access.json --audit server.log --audit-kinds operation,access,change\n"
        for (index, sample) in Self.samples.enumerated() {
            script += sample.command(as: "c\(index)", about: "x", label: "\(index)")
        }
        script +=
            "curl -so /dev/null --oauth2-bearer wrong $U/; kill -HUP $S; await grep -q server.configure server.log\n"
        for (command, calls) in commands.sorted(by: { $0.key < $1.key }) {
            script += calls.map { "\(command) \($0) --audit-file '\(command).log' --reason test >/dev/null\n" }.joined()
        }
        let directory = try TestDirectory()
        try await directory.serverScript(script + "trap - EXIT; kill $S; wait $S")

        var written: Set<String> = []
        for log in ["server"] + commands.keys {
            for line in directory.text("\(log).log").split(separator: "\n") {
                let record = try #require(AuditRecord(line: Array(line.utf8)))
                let row = try #require(rows.first { Self.code(in: $0[0]).contains(record.action) }, "\(line)")
                #expect(line.contains("\"kind\":\"\(Self.code(in: row[1])[0])\""), "\(line)")
                let route = record.actor.flatMap { Int($0.dropFirst()) }.map { Self.samples[$0].route }
                let writer = Self.code(in: row[3]).isEmpty ? row[3] : log == "server" ? route ?? "" : log
                if row[1] != "`log`" { written.insert("\(record.action) by \(writer)") }
            }
        }
        let documented = rows.filter { $0[1] != "`log`" }.flatMap { row in
            let writers = Self.code(in: row[3]).isEmpty ? [row[3]] : Self.code(in: row[3])
            return Self.code(in: row[0]).flatMap { action in writers.map { "\(action) by \($0)" } }
        }
        #expect(written.symmetricDifference(documented).sorted() == [], "\(directory.text("said"))")
    }

    /// The unit tests of the audit log show that it writes its own actions.
    @Test("The table has every action that the sources declare, and no other")
    func declarations() throws {
        let sources = TestDirectory.project + "/Sources/"
        var declared: Set<String> = []
        for file in try FileManager.default.subpathsOfDirectory(atPath: sources) where file.hasSuffix(".swift") {
            let text = try String(contentsOfFile: sources + file, encoding: .utf8)
            guard text.utf8.firstRange(of: "AuditAction(\"".utf8) != nil else { continue }
            for match in text.matches(of: /static let \w+ = AuditAction\("([^"]+)"/) {
                declared.insert(String(match.1))
            }
        }
        let rows = try Self.table("| action |", in: "Internals/Formats.md").dropFirst()
        #expect(declared == Set(rows.flatMap { Self.code(in: $0[0]) }))
    }
}
#endif
