// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastCore
import HoldfastSystem

/// What has become of the last ``QuorumFill``, unless it has succeeded; a row among the signs of the drivers.
enum FillStatus {
    case running
    case failed(String)
    case lacksRoom(String)

    /// No driver has this name.
    static let key = ""

    /// The age of the row from which a process begins another pass.
    var pause: Duration {
        switch self {
        case .running: .seconds(20)
        case .failed: .seconds(2)
        case .lacksRoom: .seconds(60)
        }
    }

    var encoded: [UInt8] {
        switch self {
        case .running: [0]
        case .failed(let cause): [1] + cause.utf8
        case .lacksRoom(let cause): [2] + cause.utf8
        }
    }

    init?(_ row: TierEntry) {
        guard let payload = row.payload else { return nil }
        let cause = String(decoding: payload.dropFirst(), as: UTF8.self)
        switch payload.first {
        case 1: self = .failed(cause)
        case 2: self = .lacksRoom(cause)
        default: self = .running
        }
    }

    init(after error: any Error) {
        let cause = (error as? CacheError)?.message ?? ErrorText.forLog(error)
        self = error is FillRoom.Shortage ? .lacksRoom(cause) : .failed(cause)
    }
}

extension QuorumTable {
    /// Returns whether a driver keeps the values of a namespace on the servers of a Redlock, and writes nothing.
    package static func isInUse(for namespace: String, on tier: ShardedTier) async -> Bool {
        await QuorumServers(of: tier, service: nil, readingFor: .inspection).readMarkers(in: namespace).replies
            .contains { $0.markerVersion != nil }
    }

    /// Says whether all servers of a Redlock have the sessions, and writes nothing.
    ///
    /// - Returns: Nothing if no process of this version has kept sessions on the servers.
    package static func diagnose(_ tier: ShardedTier) async -> [Finding] {
        let servers = QuorumServers(of: tier, service: nil, readingFor: .inspection)
        let readings = await servers.ask(
            until: { _ in false },
            call: { try await servers.read([FillStatus.key], in: Self.signs, on: $0) }
        ).replies
        let status = FillStatus(QuorumCell(latestOf: readings.map { $0.cells[0] }).row)
        guard status != nil || readings.contains(where: { $0.marker != nil }) else { return [] }
        let filled = readings.filter(\.isFilled).map(\.server)
        let others = tier.shards.indices.filter { !filled.contains($0) }.map { tier.shards[$0].name }
        let value: String
        switch status {
        case .failed(let cause), .lacksRoom(let cause): value = "not copied to all servers, because \(cause)"
        case .running: value = "being copied to all servers"
        case nil where !others.isEmpty: value = "may be missing on \(others.joined(separator: ", "))"
        case nil: return [Finding(name: "sessions", value: "on all servers")]
        }
        let advice = "take no server down now; any running service that keeps sessions copies them"
        return [Finding(name: "sessions", value: value, severity: .warning, advice: advice)]
    }
}
