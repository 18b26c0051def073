// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
public import Synchronization

/// A readers-writer lock made of one or two mutexes, each with a buffer of the reads that happened under it.
///
/// A reader takes the mutex for its processor, and a writer takes all of them. Processors with even numbers share one
/// mutex and those with odd numbers the other, so the two groups do not write to a common cache line. (A *big reader
/// lock*: Corbet, Rubini and Kroah-Hartman, *Linux Device Drivers*, 3rd edition, chapter 5, on `brlock`.)
@usableFromInline
final class PerCPUReaderLock: @unchecked Sendable {
    // Sendable because each state is used only under its own lock, or under all locks.

    /// Room for ``batch`` slots.
    @usableFromInline
    typealias Reads = (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64)

    /// The state of one group of processors.
    ///
    /// It fills three cache lines; the last one separates it from the next state.
    @usableFromInline
    struct CPU: ~Copyable {
        /// The number of slots in `reads`.
        @usableFromInline
        var count: Int32 = 0
        /// Not the first member: for the thread sanitizer, a change of any member writes to the first byte.
        @usableFromInline
        let lock = Mutex<Void>(())
        /// Hits of fast reads.
        @usableFromInline
        var hits: UInt64 = 0
        /// Misses of fast reads.
        @usableFromInline
        var misses: UInt64 = 0
        /// Entries that were read and that the policy has not seen yet.
        ///
        /// The policy handles them together, which overlaps its accesses to memory.
        @usableFromInline
        var reads: Reads = (0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
        private var padding: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0, 0, 0, 0, 0)

        init() {}

        /// Records that an entry was read.
        ///
        /// - Returns: Whether the buffer is full.
        @inlinable
        mutating func record(_ slot: Int32) -> Bool {
            // Reads are dropped between the one that fills the buffer and the writer that empties it.
            guard self.count < PerCPUReaderLock.batch else { return true }
            let offset = Int(self.count) &* MemoryLayout<Int32>.stride
            withUnsafeMutableBytes(of: &self.reads) { $0.storeBytes(of: slot, toByteOffset: offset, as: Int32.self) }
            self.count &+= 1
            return self.count >= PerCPUReaderLock.batch
        }

        /// Takes the recorded reads.
        mutating func takeReads(into slots: inout ContiguousArray<Int32>) {
            let count = Int(self.count)
            self.count = 0
            withUnsafeBytes(of: &self.reads) { slots.append(contentsOf: $0.bindMemory(to: Int32.self).prefix(count)) }
        }
    }

    /// The number of reads that the policy gets at once.
    @usableFromInline
    static var batch: Int32 { 22 }
    /// Two cache lines, which processors fetch together.
    private static var alignment: Int { 128 }

    /// The states, one or two.
    @usableFromInline
    let cpus: UnsafeMutablePointer<CPU>
    /// The number of states less one.
    @usableFromInline
    let mask: Int

    /// Creates the states.
    ///
    /// - Parameter isShared: Whether there are two. With one, the policy gets all reads in their exact order.
    init(isShared: Bool) {
        let count = isShared ? 2 : 1
        self.mask = count - 1
        self.cpus = UnsafeMutableRawPointer.allocate(
            byteCount: count * MemoryLayout<CPU>.stride,
            alignment: Self.alignment
        ).bindMemory(to: CPU.self, capacity: count)
        for index in 0..<count { (self.cpus + index).initialize(to: CPU()) }
    }

    deinit {
        self.cpus.deinitialize(count: self.mask + 1)
        UnsafeMutableRawPointer(self.cpus).deallocate()
    }

    /// The state for the current processor.
    ///
    /// A thread that has moved to another one may still use it.
    @usableFromInline
    var current: UnsafeMutablePointer<CPU> { self.cpus + (Processor.current & self.mask) }

    /// Runs a closure while no reader has a lock.
    @inlinable
    @inline(__always)
    func withExclusiveAccess<Result: Sendable>(_ body: () -> Result) -> Result {
        self.cpus.pointee.lock.withLock { _ in
            // All writers take the locks in the same order, which excludes a deadlock.
            self.mask == 0 ? body() : (self.cpus + 1).pointee.lock.withLock { _ in body() }
        }
    }

    // MARK: - With exclusive access

    /// Hits and misses of fast reads.
    var counts: (hits: UInt64, misses: UInt64) {
        var counts: (hits: UInt64, misses: UInt64) = (0, 0)
        for index in 0...self.mask {
            counts.hits &+= self.cpus[index].hits
            counts.misses &+= self.cpus[index].misses
        }
        return counts
    }

    /// Whether any reads are recorded.
    var hasPendingReads: Bool { (0...self.mask).contains { self.cpus[$0].count > 0 } }

    /// Takes the recorded reads.
    func takeReads(into slots: inout ContiguousArray<Int32>) {
        for index in 0...self.mask where self.cpus[index].count > 0 { self.cpus[index].takeReads(into: &slots) }
    }
}
