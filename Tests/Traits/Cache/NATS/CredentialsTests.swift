// SPDX-License-Identifier: Apache-2.0

#if Encryption
@preconcurrency import Crypto
import HoldfastCache
import HoldfastContracts
import HoldfastNATS
import HoldfastSystem
import HoldfastTestSupport
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// An operator, an account or a user of NATS; the real server judges what it encodes.
private struct NKey {
    private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")

    /// The first letter of the public key: `O`, `A` or `U`.
    let kind: Character
    private let key = Curve25519.Signing.PrivateKey()

    init(_ kind: Character) { self.kind = kind }

    private var prefix: UInt8 { UInt8(Self.alphabet.prefix { $0 != self.kind }.count) << 3 }
    var id: String { Self.text([self.prefix] + Array(self.key.publicKey.rawRepresentation)) }
    var seed: String { Self.text([18 << 3 | self.prefix >> 5, self.prefix << 3] + Array(self.key.rawRepresentation)) }

    /// Returns a JWT about another key.
    func sign(_ subject: NKey, claims: String) throws -> String {
        let body = #"{"iat":1,"iss":"\#(self.id)","sub":"\#(subject.id)","name":"n","nats":{"version":2,\#(claims)}}"#
        let text = [#"{"typ":"JWT","alg":"ed25519-nkey"}"#, body].map { Self.base64(Data($0.utf8)) }.joined(
            separator: "."
        )
        return "\(text).\(Self.base64(try self.key.signature(for: Data(text.utf8))))"
    }

    private static func base64(_ data: Data) -> String {
        data.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    }

    private static func text(_ bytes: [UInt8]) -> String {
        var sum: UInt16 = 0
        for byte in bytes {
            sum ^= UInt16(byte) << 8
            for _ in 0..<8 { sum = sum >= 0x8000 ? (sum << 1) ^ 0x1021 : sum << 1 }
        }
        var (text, bits, count) = ("", 0, 0)
        for byte in bytes + [UInt8(sum & 255), UInt8(sum >> 8)] {
            (bits, count) = ((bits & 255) << 8 | Int(byte), count + 8)
            while count >= 5 {
                count -= 5
                text.append(Self.alphabet[bits >> count & 31])
            }
        }
        if count > 0 { text.append(Self.alphabet[bits << (5 - count) & 31]) }
        return text
    }
}

@Suite("NATS in operator mode", .timeLimit(.minutes(15)))
struct CredentialsTests {
    private static let limits = #""subs":-1,"data":-1,"payload":-1"#
    private let account = NKey("A")

    /// Starts a server that knows one account with JetStream.
    private func server() async throws -> TestServer {
        let (owner, system) = (NKey("O"), NKey("A"))
        let claims = #""type":"account","limits":{\#(Self.limits),"conn":-1,"imports":-1,"exports":-1,"wildcards":true"#
        let storage = #","mem_storage":-1,"disk_storage":-1,"streams":-1,"consumer":-1}"#
        let settings = """
            operator: "\(try owner.sign(owner, claims: #""type":"operator""#))"
            system_account: \(system.id)
            resolver: MEMORY
            resolver_preload: {
              \(system.id): "\(try owner.sign(system, claims: claims + "}"))"
              \(self.account.id): "\(try owner.sign(self.account, claims: claims + storage))"
            }
            """
        return try await TestServer(scheme: "nats") { port, directory in
            try TestServer.write(settings, to: "\(directory)/conf")
            let program = TestServer.programName("nats-server", unless: "HOLDFAST_NATS_SERVER")
            return [program, "-a", "127.0.0.1", "-p", "\(port)", "-js", "-sd", directory, "-c", "\(directory)/conf"]
        }
    }

    /// Returns the text of a credentials file, by default with the seed of its user.
    private func credentials(_ user: NKey = NKey("U"), seed: String? = nil) throws -> String {
        """
        -----BEGIN NATS USER JWT-----
        \(try self.account.sign(user, claims: #""type":"user",\#(Self.limits)"#))
        ------END NATS USER JWT------

        ***** A warning about the seed *****

        -----BEGIN USER NKEY SEED-----
        \(seed ?? user.seed)
        ------END USER NKEY SEED------

        """
    }

    @Test func `a tier logs in, whatever an editor has done to the file`() async throws {
        let (server, text) = (try await self.server(), try self.credentials())
        defer { server.kill() }
        let path = "\(server.directory)/user.creds"
        let edited = [
            text, "\u{FEFF}" + text.replacing("\n", with: "\r\n"), text.replacing("\n", with: " \u{A0}\n\t "),
            text.replacing(".", with: ".\n"), text.map { "\($0)\0" }.joined(),
        ]
        for (number, text) in edited.enumerated() {
            try TestServer.write(text, to: path)
            let tier = try NATSCacheTier(url: server.url() + "&size=1MB&creds=\(path)")
            _ = try await tier.write([TierWrite(key: "\(number)", payload: [7], timeToLive: .seconds(600))], in: "n")
            #expect(try await tier.read(["\(number)"], in: "n").entries.map(\.payload) == [[7]])
        }
        let error = await #expect(throws: CacheError.self) { try await NATSCacheTier(url: server.url()).run() }
        #expect(error?.code == .tierRefused)
    }

    @Test func `the file is read again for each connection`() async throws {
        let server = try await self.server()
        defer { server.kill() }
        let path = "\(server.directory)/user.creds"
        try TestServer.write(self.credentials(seed: NKey("U").seed), to: path)
        let url = server.url() + "&size=1MB&creds=\(path)"
        let (tier, bus) = (try NATSCacheTier(url: url), try NATSCacheBus(url: url))
        #expect(await #expect(throws: CacheError.self) { try await tier.run() }?.code == .tierRefused)
        #expect(await #expect(throws: CacheError.self) { try await bus.run() }?.code == .tierRefused)
        unlink(path)
        #expect(await #expect(throws: CacheError.self) { try await tier.run() }?.message.contains("No such") == true)
        try TestServer.write(self.credentials(), to: path)
        #expect(try await tier.read(["k"], in: "n").entries == [.absent])
        let (log, running) = (BusLog(bus), Task { try await bus.run() })
        defer { running.cancel() }
        try await eventually { log.events.last == .listening }
        server.kill()
        try await eventually { log.events.last == .interrupted }
        try await server.start()
        try await eventually { log.events.last == .listening }
        try await bus.publish([1])
    }

    @Test func `a file that cannot work is refused with the cause and without the seed`() throws {
        let (user, directory) = (NKey("U"), try TemporaryDirectory.make(prefix: "holdfast-creds-"))
        defer { TemporaryDirectory.remove(directory) }
        let (seed, text) = (user.seed, try self.credentials(user))
        let changed = seed.prefix(10) + (seed.dropFirst(10).first == "A" ? "B" : "A") + seed.dropFirst(11)
        let files = [
            "": "BEGIN NATS USER JWT", seed: "BEGIN NATS USER JWT", text.replacing("eyJ", with: ""): "JWT is damaged",
            String(text.prefix { $0 != "*" }): "BEGIN USER NKEY SEED",
            text.replacing(seed, with: seed.dropLast()): "58 capital", text.replacing(seed, with: changed): "checksum",
            text.replacing(seed, with: self.account.seed): "begins with SU",
            text + String(repeating: " ", count: 1 << 20): "larger than",
        ]
        var paths = [directory: "no regular file", "\(directory)/pipe": "no regular file", "/\(seed)": "No such file"]
        mkfifo("\(directory)/pipe", 0o600)
        for (number, file) in files.enumerated() {
            try TestServer.write(file.key, to: "\(directory)/\(number)")
            paths["\(directory)/\(number)"] = file.value
        }
        for (path, cause) in paths {
            let error = try #require(throws: CacheError.self) {
                try NATSCacheBus(url: "nats://127.0.0.1?creds=\(path)")
            }
            #expect(error.code == .invalidArgument && error.message.contains(cause), "\(error.message)")
            #expect(!error.message.contains(seed.dropFirst(12).prefix(12)))
        }
    }
}
#endif
