// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper

/// One ZooKeeper server behind a name, and a Redis for the caches that does not change.
final class ZooKeeperWorld: World {
    private let kind: WorldChange
    private let server: ZooKeeperServer
    private let caches: RedisServer
    private let library: PreloadedLibrary
    /// The address of the server, which ends when this proxy is replaced.
    private var address: FaultProxy
    private let unserved: ReservedPort
    private let backup: String

    init(_ kind: WorldChange, in directory: String) async throws {
        self.kind = kind
        self.server = try await ZooKeeperServer()
        self.caches = try await RedisServer()
        self.library = try await PreloadedLibrary(in: directory)
        self.address = try FaultProxy(to: self.server.port, isFramed: false)
        self.unserved = try ReservedPort()
        self.backup = "\(directory)/backup"
        try self.library.resolveName(to: [self.address.port] + (kind == .twoAddresses ? [self.unserved.number] : []))
    }

    var url: String { "zookeeper://\(PreloadedLibrary.hostName)/locks" }
    var cachesURL: String? { self.caches.url }
    var environment: [String] { self.library.environment }
    private var data: String { "\(self.server.directory)/version-2" }

    func backUp() async throws { try await ChildProcess.shell("cp -r \(self.data) \(self.backup)") }

    func change() async throws {
        if [.wiped, .restored].contains(self.kind) { try await self.age() }
        self.server.kill()
        switch self.kind {
        case .wiped: try await ChildProcess.shell("rm -r \(self.data)")
        case .restored: try await ChildProcess.shell("rm -r \(self.data); mv \(self.backup) \(self.data)")
        case .shorterSessions:
            try await ChildProcess.shell("echo maxSessionTimeout=20000 >>\(self.server.directory)/zoo.cfg")
        case .newAddresses:
            self.address = try FaultProxy(to: self.server.port, isFramed: false)
            // The client library compares addresses without their ports, so this is the loopback device in IPv6.
            try self.library.resolveName(to: [self.address.port], at: "::ffff:127.0.0.1")
        default: break
        }
        try await self.server.start()
    }

    /// Makes more transactions than the new processes will, and lets the running service hear of the last one.
    private func age() async throws {
        try await withLockService(store: try ZooKeeperLockStore(url: "\(self.server.url)/other")) { locks in
            for _ in 0..<5000 { try await locks.withLock("busy") { _ in } }
        }
        try await Task.sleep(for: .seconds(2))
    }
}
