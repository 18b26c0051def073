// SPDX-License-Identifier: Apache-2.0

/// What a load has seen of a key in the tier while it waited for other processes.
///
/// A value whose load began after one of those reads is right for the callers from before that read, even if it is
/// invalid on arrival. So no line of processes forms behind a tag that is invalidated faster than the key is loaded.
struct WaitHistory: Sendable {
    /// Says that a generation of the tier includes all invalidations up to a generation of this process.
    private struct Checkpoint {
        var inMemory: UInt64
        let inTier: UInt64
    }

    /// The number of fruitless loads of others after which a process loads for itself.
    static let maximumSetbacks = 2

    private var checkpoints: [Checkpoint] = []
    private var version: UInt64?
    /// How often the key has got a new version and no usable value.
    private(set) var setbacks = 0

    /// The generation of the tier from which invalidated values are of use.
    var oldestUsableGeneration: UInt64? { self.checkpoints.first?.inTier }

    /// Records a read that began in a generation of this process, and after which another process has the claim.
    mutating func note(_ lookup: TierClient.Finding?, readIn generation: UInt64) {
        guard let keyState = lookup?.keyState else { return }
        if case .nothing? = lookup, let version = self.version, keyState.version > version {
            self.setbacks += 1
        }
        self.version = keyState.version
        guard keyState.coversEarlierInvalidations else { return }
        if self.checkpoints.last?.inTier == keyState.generation {
            self.checkpoints.removeLast()
        }
        self.checkpoints.append(Checkpoint(inMemory: generation, inTier: keyState.generation))
    }

    /// Returns the generation of this process up to which an invalidated value was valid; `nil` if none is known.
    func lastValidGeneration(of value: TierValue) -> UInt64? {
        guard let version = self.version, value.keyState.version > version else { return nil }
        return self.checkpoints.last { $0.inTier <= value.generation }?.inMemory
    }
}
