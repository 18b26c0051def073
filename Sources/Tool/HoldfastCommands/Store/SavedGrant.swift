// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// A grant as a file contains it: with its store, and the processes of the run that it belongs to.
///
/// A process is written as `PID/START`, with its start time in clock ticks since boot.
struct SavedGrant: Codable, Sendable {
    var grant: Grant
    /// The name of the store, without secrets, if it is known.
    let store: String?
    /// The ancestors of the `holdfast acquire` that wrote the grant.
    private let parents: [String]
    /// The ancestors of earlier commands whose grants in the same file were replaced without a release.
    private let replaced: [String]

    private enum CodingKeys: String, CodingKey {
        case store
        case parents
        case replaced
    }

    /// The largest number of processes in each list.
    private static let maximumProcesses = 64

    /// Describes a grant that this process has acquired.
    init(_ grant: Grant, in store: String, replacing old: SavedGrant?) {
        let parents = Self.ancestors()
        let earlier = old.map { $0.parents + $0.replaced } ?? []
        self.grant = grant
        self.store = store
        self.parents = parents
        self.replaced = Array(earlier.filter { !parents.contains($0) }.prefix(Self.maximumProcesses))
    }

    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        self.grant = try Grant(from: decoder)
        self.store = try container.decodeIfPresent(String.self, forKey: .store)
        self.parents = try container.decodeIfPresent([String].self, forKey: .parents) ?? []
        self.replaced = try container.decodeIfPresent([String].self, forKey: .replaced) ?? []
    }

    func encode(to encoder: any Encoder) throws {
        try self.grant.encode(to: encoder)
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encodeIfPresent(self.store, forKey: .store)
        try container.encode(self.parents, forKey: .parents)
        try container.encode(self.replaced, forKey: .replaced)
    }

    /// Whether this process belongs to an earlier run, whose own grant this one has replaced.
    var belongsToLaterRun: Bool {
        guard !self.replaced.isEmpty else { return false }
        let nearest = Self.ancestors().first { self.parents.contains($0) || self.replaced.contains($0) }
        return nearest.map(self.replaced.contains) ?? false
    }

    /// The parent of this process, its parent, and so on, as far as `/proc` shows them.
    private static func ancestors() -> [String] {
        var ancestors: [String] = []
        var pid = getppid()
        while ancestors.count < Self.maximumProcesses, let status = ProcessStatus(of: pid) {
            ancestors.append("\(pid)/\(status.started)")
            pid = status.parent
        }
        return ancestors
    }
}
