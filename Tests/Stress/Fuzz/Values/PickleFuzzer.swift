// SPDX-License-Identifier: Apache-2.0

import HoldfastCodec

extension Fuzzer {
    /// A value is the same after it was written and read again. Python writes the seeds: `pickles.py`.
    static let pickle = Fuzzer(
        name: "pickle",
        seeds: { [] },
        check: { input in
            guard let value = try? PickleReader().read(input) else { return }
            for version in [PickleProtocol.four, .two] {
                let written = try PickleWriter(version: version).write(value)
                guard written.count < 1 << 16 else { continue }
                let again = try PickleReader().read(written)
                // NaN differs from itself, and protocol 2 does not say which of two equal times is meant.
                require(again == value || again.description == value.description, "\(value) has become \(again)")
            }
        }
    )
}
