// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCore
import Testing

@testable import HoldfastAccess

@Suite
struct PolicyTests {
    /// A policy with the client `ci`, and its token.
    private static func policy(
        _ rule: AccessRule = AccessRule(.locker),
        expiringAfter lifetime: Duration? = nil
    ) throws -> (AccessPolicy, ClientToken) {
        let token = try ClientToken.random(for: "ci")
        return (try AccessPolicy().adding(token, rule: rule, expiringAfter: lifetime, at: noon), token)
    }

    private static func refusal(
        of credential: AccessCredential,
        by policy: AccessPolicy,
        from address: String? = nil,
        at now: Date = noon
    ) -> AccessRefusal? {
        do {
            _ = try policy.client(for: credential, from: address.flatMap(IPAddress.init), at: now)
            return nil
        } catch {
            return error
        }
    }

    @Test
    func `a client is recognised by its token, and nobody else is`() throws {
        let (policy, token) = try Self.policy()
        #expect(try policy.client(for: .token(token.text), from: nil, at: noon).name == "ci")
        let other = try ClientToken.random(for: "ci")
        #expect(Self.refusal(of: .token(other.text), by: policy) == AccessRefusal(reason: .unknown, client: "ci"))
        let stranger = token.text.replacing("hf_ci_", with: "hf_cd_")
        #expect(Self.refusal(of: .token(stranger), by: policy) == AccessRefusal(reason: .unknown, client: nil))
        for text in [
            "", "hf_", "hf_ci_", "ci", token.text + " ", token.text.uppercased(), String(token.text.dropLast()),
        ] {
            #expect(Self.refusal(of: .token(text), by: policy) == AccessRefusal(reason: .unknown, client: nil))
        }
    }

    @Test
    func `tokens have 160 random bits, and a form that scanners find`() throws {
        let tokens = try (0..<100).map { _ in try ClientToken.random(for: "a_b.c-D").text }
        #expect(Set(tokens).count == tokens.count)
        #expect(
            try tokens.allSatisfy { try /hf_[A-Za-z0-9._-]{1,64}_[0-9a-hjkmnp-tv-z]{32}/.wholeMatch(in: $0) != nil }
        )
        // Each digit is used at each place of the secret, or the chance of this failure is below 10^-9.
        let digits = try (0..<1000).map { _ in try ClientToken.random(for: "a").text.suffix(32).map(\.self) }
        for place in 0..<32 { #expect(Set(digits.map { $0[place] }).count == 32) }
        #expect(ClientToken(tokens[0])?.name == "a_b.c-D")
    }

    @Test
    func `neither the file nor a description contains the secret`() throws {
        let (policy, token) = try Self.policy()
        let secret = token.text.suffix(32)
        #expect(
            !policy.text.contains(secret) && !"\(token)".contains(secret) && !String(reflecting: token).contains(secret)
        )
        #expect(policy.text.contains(Hex.text(of: SHA256.hash(Array(token.text.utf8)))))
    }

    @Test
    func `a comparison looks at all bytes, wherever the first difference is`() {
        let hash = [UInt8](0..<32)
        for place in 0..<32 {
            var other = hash
            other[place] ^= 0x80
            let counted = CountingBytes(other)
            #expect(!ConstantTime.isEqual(counted, to: hash))
            #expect(counted.reads == 32)
        }
        let same = CountingBytes(hash)
        #expect(ConstantTime.isEqual(same, to: hash))
        #expect(same.reads == 32)
        #expect(!ConstantTime.isEqual(hash.dropLast(), to: hash) && !ConstantTime.isEqual([], to: hash))
    }

    @Test
    func `after a rotation both tokens are valid, until the former one ends`() throws {
        let (policy, first) = try Self.policy()
        let second = try ClientToken.random(for: "ci")
        let rotated = try policy.rotating(to: second, keepingFormerFor: .seconds(60), expiringAfter: nil, at: noon)
        for token in [first, second] { #expect(Self.refusal(of: .token(token.text), by: rotated) == nil) }
        let later = noon.after(.seconds(60))
        #expect(Self.refusal(of: .token(first.text), by: rotated, at: later)?.reason == .expired)
        #expect(Self.refusal(of: .token(second.text), by: rotated, at: later) == nil)
        // The next rotation removes what has expired.
        let third = try ClientToken.random(for: "ci")
        let last = try rotated.rotating(to: third, keepingFormerFor: .zero, expiringAfter: nil, at: later)
        #expect(last.client(named: "ci")?.tokens.count == 1)
        #expect(Self.refusal(of: .token(second.text), by: last, at: later)?.reason == .unknown)
        #expect(Self.refusal(of: .token(third.text), by: last, at: later) == nil)
    }

    @Test
    func `a rotation never makes a former token valid for longer, and keeps the lifetime`() throws {
        let (policy, first) = try Self.policy(expiringAfter: .seconds(100))
        let second = try ClientToken.random(for: "ci")
        let now = noon.after(.seconds(50))
        let rotated = try policy.rotating(to: second, keepingFormerFor: .seconds(3600), expiringAfter: nil, at: now)
        #expect(Self.refusal(of: .token(first.text), by: rotated, at: noon.after(.seconds(100)))?.reason == .expired)
        #expect(Self.refusal(of: .token(second.text), by: rotated, at: noon.after(.seconds(149))) == nil)
        #expect(Self.refusal(of: .token(second.text), by: rotated, at: noon.after(.seconds(150)))?.reason == .expired)
    }

    @Test
    func `a token without an end in sight can be rotated`() throws {
        let hash = String(repeating: "0f", count: 32)
        let policy = try AccessPolicy(
            """
            {"clients": {"ci": {"rules": {"role": "viewer"}, "tokens":
                {"sha256": "\(hash)", "created": "2026-12-21T10:00:00Z", "expires": "9999-12-31"}}}}
            """
        )
        let token = try ClientToken.random(for: "ci")
        let rotated = try policy.rotating(to: token, keepingFormerFor: .zero, expiringAfter: nil, at: noon)
        #expect(try AccessPolicy(rotated.text).text.contains("9999-12-31T23:59:59Z"))
    }

    @Test(arguments: ["Bearer ", "bearer ", "Basic "])
    func `the token is found in the header of programs and of browsers`(scheme: String) throws {
        let (policy, token) = try Self.policy()
        let isBasic = scheme == "Basic "
        let value = isBasic ? Data("any:\(token.text)".utf8).base64EncodedString() : token.text
        let credential = try #require(AccessCredential(authorization: scheme + value))
        #expect(Self.refusal(of: credential, by: policy) == nil)
        #expect(!"\(credential)".contains(token.text) && !String(reflecting: credential).contains(token.text))
    }

    @Test(arguments: ["", "Bearer", "Basic", "Basic !", "Basic YQ==", "Digest a", "hf_ci_a"])
    func `other headers have no token`(header: String) { #expect(AccessCredential(authorization: header) == nil) }

    @Test
    func `a revoked client is unknown`() throws {
        let (policy, token) = try Self.policy()
        #expect(Self.refusal(of: .token(token.text), by: try policy.revoking("ci"))?.reason == .unknown)
        #expect(throws: AccessPolicyError.self) { try policy.revoking("cd") }
        #expect(throws: AccessPolicyError.self) {
            try policy.adding(token, rule: AccessRule(.viewer), expiringAfter: nil, at: noon)
        }
    }

    @Test
    func `only the rules for the address of the caller apply`() throws {
        let text = """
            {"clients": {"ops": {"certificates": ["ops.internal", "spiffe://example.org/ops"], "rules": [
                {"role": "viewer", "from": ["10.0.0.0/8", "::1"]}, {"role": "operator", "from": "10.1.0.0/16"}]}}}
            """
        let policy = try AccessPolicy(text)
        let certificate = AccessCredential.certificate(names: ["other", "ops.internal"])
        func client(_ caller: String) throws -> AccessClient {
            try policy.client(for: certificate, from: address(caller), at: noon)
        }
        #expect(try client("::ffff:10.1.2.3").allows(.operate))
        #expect(try !client("10.2.0.1").allows(.operate) && client("10.2.0.1").allows(.seeNames))
        #expect(try client("::1").rules.map(\.role) == [.viewer])
        for caller in ["192.0.2.1", "::2", nil] {
            #expect(
                Self.refusal(of: certificate, by: policy, from: caller)
                    == AccessRefusal(reason: .network, client: "ops")
            )
        }
        #expect(Self.refusal(of: .certificate(names: ["OPS", ""]), by: policy)?.reason == .unknown)
        #expect(Self.refusal(of: .certificate(names: []), by: policy)?.reason == .unknown)
    }
}

/// Counts how many bytes are read.
private final class CountingBytes: Collection {
    private let bytes: [UInt8]
    private(set) var reads = 0

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    var startIndex: Int { 0 }
    var endIndex: Int { self.bytes.count }
    func index(after index: Int) -> Int { index + 1 }

    subscript(index: Int) -> UInt8 {
        self.reads += 1
        return self.bytes[index]
    }
}
