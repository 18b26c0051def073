// SPDX-License-Identifier: Apache-2.0

/// Finds expired slots in constant time each: hierarchical timing wheels.
///
/// Four wheels have buckets of about a second, a minute, an hour and three days; an overflow bucket has the rest. As
/// time passes, the entries of coarse buckets move to finer ones. A slot is never found early, and is found late by at
/// most one bucket, so reads check the time of an entry themselves. Source: Varghese and Lauck, "Hashed and
/// Hierarchical Timing Wheels", 1987.
@usableFromInline
struct ExpiryWheel: Sendable {
    private struct Node {
        var deadline: Int64 = .max
        var previous: Int32 = -1
        var next: Int32 = -1
        /// The bucket of the slot; -1 for none.
        var bucket: Int32 = -1
    }

    /// The bytes of each slot.
    static var bytesOfEntry: Int { MemoryLayout<Node>.stride }
    /// The width of a bucket of each wheel, as a power of two of nanoseconds: 1.07 s, 68.7 s, 73 min, 3.3 days.
    private static let shifts: [Int64] = [30, 36, 42, 48]
    private static let bucketsOfWheel = 64
    /// The bucket beyond the last wheel.
    private static let overflow = Int32(Self.shifts.count * Self.bucketsOfWheel)

    private var heads = [Int32](repeating: -1, count: Int(Self.overflow) + 1)
    private var nodes: ContiguousArray<Node> = []
    private var now: Int64
    private(set) var count = 0

    /// Creates a wheel.
    ///
    /// - Parameter now: The current time in nanoseconds, 0 or more.
    init(now: Int64 = 0) { self.now = max(0, now) }

    /// Whether any slot can have expired by a time.
    func mayBeDue(at time: Int64) -> Bool { self.count > 0 && time >> Self.shifts[0] > self.now >> Self.shifts[0] }

    /// Sets when a slot expires; `Int64.max` for never.
    @usableFromInline
    mutating func schedule(_ slot: Int32, at deadline: Int64) {
        let index = Int(slot)
        while self.nodes.count <= index { self.nodes.append(Node()) }
        if self.nodes[index].bucket >= 0 { self.unlink(slot) }
        self.nodes[index].deadline = deadline
        guard deadline != .max else { return }
        self.link(slot, to: self.bucket(of: deadline))
    }

    /// Removes a slot.
    @usableFromInline
    mutating func cancel(_ slot: Int32) {
        guard Int(slot) < self.nodes.count, self.nodes[Int(slot)].bucket >= 0 else { return }
        self.unlink(slot)
    }

    /// Advances the time.
    ///
    /// - Parameters:
    ///   - time: The current time. Earlier times are ignored.
    ///   - due: Gets the slots that have expired, which are removed from the wheel.
    mutating func advance(to time: Int64, due: inout [Int32]) {
        guard time > self.now else { return }
        let before = self.now
        self.now = time
        guard self.count > 0 else { return }
        for (wheel, shift) in Self.shifts.enumerated() {
            let (from, to) = (before >> shift, time >> shift)
            // The coarser wheels have not advanced either.
            guard to > from else { return }
            let passed = min(to - from, Int64(Self.bucketsOfWheel))
            // Slots in the former current bucket may have expired since.
            for step in 0...passed where step < Int64(Self.bucketsOfWheel) {
                let bucket = Int(from + step) & (Self.bucketsOfWheel - 1)
                self.empty(Int32(wheel * Self.bucketsOfWheel + bucket), due: &due)
            }
        }
        self.empty(Self.overflow, due: &due)
    }

    private mutating func empty(_ bucket: Int32, due: inout [Int32]) {
        var slot = self.heads[Int(bucket)]
        self.heads[Int(bucket)] = -1
        while slot >= 0 {
            let node = self.nodes[Int(slot)]
            self.nodes[Int(slot)].bucket = -1
            self.count -= 1
            if node.deadline <= self.now {
                due.append(slot)
            } else {
                self.link(slot, to: self.bucket(of: node.deadline))
            }
            slot = node.next
        }
    }

    private func bucket(of deadline: Int64) -> Int32 {
        for (wheel, shift) in Self.shifts.enumerated() {
            let distance = (max(deadline, self.now) >> shift) - (self.now >> shift)
            if distance < Int64(Self.bucketsOfWheel) {
                let index = Int(max(deadline, self.now) >> shift) & (Self.bucketsOfWheel - 1)
                return Int32(wheel * Self.bucketsOfWheel + index)
            }
        }
        return Self.overflow
    }

    private mutating func link(_ slot: Int32, to bucket: Int32) {
        let head = self.heads[Int(bucket)]
        self.nodes[Int(slot)].previous = -1
        self.nodes[Int(slot)].next = head
        self.nodes[Int(slot)].bucket = bucket
        if head >= 0 { self.nodes[Int(head)].previous = slot }
        self.heads[Int(bucket)] = slot
        self.count += 1
    }

    private mutating func unlink(_ slot: Int32) {
        let node = self.nodes[Int(slot)]
        if node.previous >= 0 {
            self.nodes[Int(node.previous)].next = node.next
        } else {
            self.heads[Int(node.bucket)] = node.next
        }
        if node.next >= 0 { self.nodes[Int(node.next)].previous = node.previous }
        self.nodes[Int(slot)].bucket = -1
        self.count -= 1
    }
}
