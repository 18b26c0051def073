// SPDX-License-Identifier: Apache-2.0

/// The number of holders in each lock mode.
///
/// It tells whether another mode is compatible without checking each holder.
package struct ModeCount: Sendable {
    /// The number of holders.
    package private(set) var total = 0
    private var readers = 0
    private var updaters = 0
    private var permits = 0

    /// Creates a count of no holders.
    package init() {}

    /// Counts the given modes.
    package init(_ modes: some Sequence<LockMode>) {
        for mode in modes { self.add(mode) }
    }

    /// Adds a holder, or removes one with a step of -1.
    package mutating func add(_ mode: LockMode, count step: Int = 1) {
        self.total += step
        switch mode {
        case .shared: self.readers += step
        case .update: self.updaters += step
        case .permit: self.permits += step
        case .exclusive: break
        }
    }

    /// Adds the holders of another count.
    package func adding(_ other: ModeCount) -> ModeCount {
        var sum = self
        sum.total += other.total
        sum.readers += other.readers
        sum.updaters += other.updaters
        sum.permits += other.permits
        return sum
    }

    /// Whether all counted modes and a further reader can hold a lock together.
    package var areReaders: Bool { self.admit(.shared) && self.updaters <= 1 }

    /// Returns whether a mode is compatible with all counted modes; see `LockMode.isCompatible(with:)`.
    package func admit(_ mode: LockMode) -> Bool {
        switch mode {
        case .exclusive: self.total == 0
        case .shared: self.total == self.readers + self.updaters
        case .update: self.total == self.readers
        case .permit(of: let most): self.total == self.permits && self.total < most
        }
    }
}
