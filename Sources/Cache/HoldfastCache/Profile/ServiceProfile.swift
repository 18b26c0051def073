// SPDX-License-Identifier: Apache-2.0

public import Holdfast
import HoldfastCore
import HoldfastSystem

/// What fills the memory of a running service, where it spends its time, and what it sends and receives.
///
/// ```swift
/// let profile = try await caches.profile(for: .seconds(10))
/// print(profile)
/// ```
public struct ServiceProfile: Sendable, Hashable, CustomStringConvertible {
    /// The longest duration of a profile, 1 h.
    public static let longestDuration = LockProfile.longestDuration

    /// The names of the processes.
    public var processes: [String]
    /// How long time and network were recorded; of several processes, the longest duration.
    public var duration: Duration
    /// The memory of each cache at the end of that time, sorted by name.
    public var memory: [MemoryProfile]
    /// The time of locks and cache reads, by group and step.
    public var time: TimeProfile
    /// The traffic of the processes.
    public var network: NetworkProfile
    /// Whether small rows were folded or left out, so that the profile fits a limit.
    public var isTruncated = false

    /// Creates the profile of a process without caches.
    ///
    /// - Parameters:
    ///   - locks: The profile of its lock service.
    ///   - process: The name of the process.
    public init(_ locks: LockProfile, process: String) {
        (self.processes, self.duration, self.memory) = ([process], locks.duration, [])
        (self.time, self.network) = (locks.time, locks.network)
    }

    /// Adds up the profiles of several processes.
    ///
    /// Caches with the same name become one, with the sum of their entries, bytes and capacities.
    ///
    /// - Parameter profiles: The profiles, one of each process.
    public init(adding profiles: [ServiceProfile]) {
        self.processes = profiles.flatMap(\.processes)
        self.duration = profiles.map(\.duration).max() ?? .zero
        self.memory = Dictionary(grouping: profiles.flatMap(\.memory), by: \.cache).values
            .map { $0.dropFirst().reduce($0[0]) { $0.adding($1) } }.sorted { $0.cache < $1.cache }
        self.time = TimeProfile(adding: profiles.flatMap(\.time.rows))
        self.network = NetworkProfile(adding: profiles.flatMap(\.network.rows))
        self.isTruncated = profiles.contains(where: \.isTruncated)
    }

    /// Tables of memory, time and network, in which names are made safe for a terminal.
    public var description: String {
        let name = self.processes.count == 1 ? TerminalText.escaped(self.processes[0]) : nil
        var parts = ["Profile of \(name ?? "\(self.processes.count) processes")"]
        if !self.memory.isEmpty { parts.append("Memory\n" + self.memory.map(\.description).joined(separator: "\n\n")) }
        if self.duration > .zero {
            parts.append(LockProfile(duration: self.duration, time: self.time, network: self.network).description)
        }
        if self.isTruncated { parts.append("Small rows were folded or left out to limit the size of the profile.") }
        return parts.joined(separator: "\n\n")
    }
}

extension MemoryProfile {
    /// Adds the same cache of another process.
    fileprivate func adding(_ other: MemoryProfile) -> MemoryProfile {
        var sum = self
        sum.entries.addSaturating(other.entries)
        sum.bytes.addSaturating(other.bytes)
        sum.examined.addSaturating(other.examined)
        sum.incomplete.addSaturating(other.incomplete)
        // Limits in different units have no sum; the first one stays.
        if self.capacity.unit == other.capacity.unit {
            var limit = self.capacity.limit
            limit.addSaturating(other.capacity.limit)
            sum.capacity = CacheCapacity(limit: limit, unit: self.capacity.unit)
        }
        var groups = GroupSizes()
        for group in self.groups + other.groups { groups.add(group.name, entries: group.entries, bytes: group.bytes) }
        sum.groups = groups.groups
        // A key that several processes hold is listed once.
        var keys: Set<String> = []
        let entries = (self.largest + other.largest).sorted {
            $0.bytes == $1.bytes ? $0.key < $1.key : $0.bytes > $1.bytes
        }
        sum.largest = Array(
            entries.filter { keys.insert($0.key).inserted }.prefix(max(self.largest.count, other.largest.count, 10))
        )
        return sum
    }
}

extension CacheService {
    /// Records where reads and locks spend their time and what the process sends and receives, and then measures memory.
    ///
    /// The profile includes the lock service of the caches. Several profiles can run at once. A step that began before
    /// the profile may be missing from it; one that outlasts the profile counts up to its end.
    ///
    /// - Parameter duration: How long to record time and network, 0 to 1 h. Zero measures only memory.
    /// - Returns: The profile.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` for another duration, or
    ///   `CancellationError`.
    public func profile(for duration: Duration) async throws -> ServiceProfile {
        try await self.profile(for: duration, including: nil)
    }

    /// Records a profile that includes a further lock service.
    package func profile(for duration: Duration, including locks: LockService?) async throws -> ServiceProfile {
        var profilers = [self.timers.profiler]
        for case let profiler? in [self.locks?.profiler, locks?.profiler] where profilers.last !== profiler {
            profilers.append(profiler)
        }
        // Loads count the time of their locks themselves, by the groups of their keys.
        let ignored = self.caches.filter { $0.recovery != nil }.map { Resource(loadOf: "", in: $0.name).name }
        do {
            let recorded = try await LockProfile.record(
                profilers,
                for: duration,
                on: self.clock.sleeper,
                ignoringLocks: ignored
            )
            var profile = ServiceProfile(recorded, process: self.name)
            profile.memory = self.memoryProfiles()
            return profile
        } catch let error as LockError {
            throw CacheError(.invalidArgument, error.message)
        }
    }
}
