// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import Testing

/// Runs the recipe of Docs/Stores/ZooKeeper.md; a second stunnel stands for the server's secure port.
@Suite("ZooKeeper behind stunnel", .fault, .timeLimit(.minutes(5)))
struct StunnelTests {
    private struct Tunnel {
        let port: ReservedPort
        let process: ChildProcess
        let log: String

        var url: String { "zookeeper://app:secret@127.0.0.1:\(self.port.number)/locks?tick=200ms" }

        /// Starts stunnel with the settings for a port.
        init(in directory: String, settings: (_ address: String) throws -> String) async throws {
            self.port = try ReservedPort()
            let file = "\(directory)/stunnel-\(self.port.number)"
            try settings("127.0.0.1:\(self.port.number)").write(toFile: file, atomically: false, encoding: .utf8)
            let log = "\(file).log"
            self.log = log
            let program = try #require(ChildProcess.find("stunnel"), "install the package stunnel4")
            self.process = try ChildProcess(program, arguments: [file], log: log)
            try await eventually {
                try String(contentsOfFile: log, encoding: .utf8).contains("Configuration successful")
            }
        }
    }

    /// The global settings of the recipe, and those of its first server.
    private static func recipe() throws -> String {
        let root = #filePath.components(separatedBy: "Tests/Faults/")[0]
        let page = try String(contentsOfFile: root + "Docs/Stores/ZooKeeper.md", encoding: .utf8)
        return try String(#require(page.firstMatch(of: /(?s)```ini\n(.*?)\[z2\]/)).1)
    }

    /// Runs a test with a secure port, whose certificate has a host name, and with the recipe's tunnel to it.
    private func withTunnels(certifying name: String, test: (_ secure: Tunnel, _ client: Tunnel) async throws -> Void)
        async throws
    {
        let server = try await ZooKeeperServer()
        defer { server.kill() }
        let certificates = try await TestCertificates(names: "DNS:\(name)")
        let secure = try await Tunnel(in: certificates.directory) { address in
            """
            foreground = yes
            [server]
            accept = \(address)
            connect = \(server.hosts)
            cert = \(certificates.path("server.crt"))
            key = \(certificates.path("server.key"))
            """
        }
        defer { secure.process.kill() }
        let client = try await Tunnel(in: certificates.directory) { address in
            try Self.recipe().replacing("127.0.0.1:2181", with: address)
                .replacing("z1.internal:2281", with: "127.0.0.1:\(secure.port.number)")
                .replacing("/etc/stunnel/zookeeper-ca.pem", with: certificates.path("ca.crt"))
        }
        defer { client.process.kill() }
        try await test(secure, client)
        withExtendedLifetime(certificates) {}
    }

    private func takeLock(at url: String) async throws {
        try await withLockService(store: ZooKeeperLockStore(url: url)) { locks in
            try await locks.withLock("report", waitingAtMost: .seconds(5)) { _ in }
        }
    }

    @Test func `the recipe takes a lock, and the secure port itself is named as one`() async throws {
        try await self.withTunnels(certifying: "z1.internal") { secure, client in
            try await self.takeLock(at: client.url)
            let error = await #expect(throws: LockError.self) { try await self.takeLock(at: secure.url) }
            #expect(error?.message.contains("expects TLS") == true, "\(error?.message ?? "")")
        }
    }

    @Test func `the recipe refuses the certificate of another host`() async throws {
        try await self.withTunnels(certifying: "other.internal") { _, client in
            let error = await #expect(throws: LockError.self) { try await self.takeLock(at: client.url) }
            #expect(error?.code == .storeUnavailable)
            #expect(error?.message.contains("expects TLS") == false)
            let log = try String(contentsOfFile: client.log, encoding: .utf8)
            #expect(log.contains("Subject checks failed"))
        }
    }
}
