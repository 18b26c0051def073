// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastRequestClient
import HoldfastTiers
import NIOCore

/// The protocol of one connection to a member: `CP2`, an authentication, and then requests and replies in any order.
struct HazelcastSession: ClientProtocol {
    static var heartbeat: HazelcastRequest? { .ping }

    private let login: Authentication
    private let isSecured: Bool
    private var reader = MessageReader()
    /// The number of partitions; `nil` before the authentication.
    private var partitions: Int32?

    init(_ configuration: HazelcastConfiguration) {
        self.login = Authentication(
            cluster: configuration.cluster,
            user: configuration.user,
            password: configuration.password
        )
        self.isSecured = configuration.isSecured
    }

    func start() -> [ClientEffect<HazelcastReply>] {
        var bytes = ByteBuffer(string: "CP2")
        self.encode(self.login.request, number: 0, into: &bytes)
        return (self.isSecured ? [.secure] : []) + [.write(bytes)]
    }

    func encode(_ request: HazelcastRequest, number: Int64, into buffer: inout ByteBuffer) {
        request.encode(number: number, partition: self.partitions.map(request.target.partition) ?? -1, into: &buffer)
    }

    mutating func receive(_ bytes: ByteBuffer) -> [ClientEffect<HazelcastReply>] {
        self.reader.append(bytes)
        var effects: [ClientEffect<HazelcastReply>] = []
        do throws(CacheError) {
            while let frames = try self.reader.next() {
                if frames[0].flags.contains(.event) { continue }
                if let partitions = self.partitions {
                    let reply = HazelcastReply(frames: frames, partitions: partitions)
                    if let exception = try reply.exception(), exception.concernsMember { throw exception.error }
                    effects.append(.reply(reply, number: try reply.number()))
                } else {
                    self.partitions = try self.authenticated(by: HazelcastReply(frames: frames))
                    effects.append(.ready)
                }
            }
        } catch {
            effects.append(.close(error))
        }
        return effects
    }

    /// Returns the number of partitions.
    private func authenticated(by reply: HazelcastReply) throws(CacheError) -> Int32 {
        try reply.check(answers: self.login.request)
        let (status, partitions) = try reply.authentication()
        let reason: String
        switch status {
        case 0 where partitions > 0: return partitions
        case 1:
            reason =
                "the cluster is not named \(self.login.cluster), or the login is wrong; set ?cluster= in the URL, and "
                + "give a user and a password only if the cluster has security enabled"
        case 2: reason = "the cluster uses another version of the serialization"
        case 3: reason = "the client filter of the cluster does not allow it"
        default: throw MessageReader.unreadable
        }
        throw CacheError(.tierRefused, "Hazelcast refuses this client: \(reason)")
    }
}
