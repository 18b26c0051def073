// SPDX-License-Identifier: Apache-2.0

/// The labels that tell the alerts of a rule apart.
struct LabelSet: Sendable, Hashable, Comparable {
    struct Pair: Sendable, Hashable {
        let name: String
        let value: String
    }

    /// The labels in the order of their names.
    ///
    /// Those without a value are left out.
    let pairs: [Pair]

    /// - Parameters:
    ///   - names: The names of the labels, in order.
    ///   - sample: The sample that has them.
    init(_ names: [String], of sample: MetricSample) {
        self.pairs = names.compactMap { name in
            sample.labels[name].flatMap { $0.isEmpty ? nil : Pair(name: name, value: $0) }
        }
    }

    static func < (left: LabelSet, right: LabelSet) -> Bool {
        left.pairs.lexicographicallyPrecedes(right.pairs) { ($0.name, $0.value) < ($1.name, $1.value) }
    }
}
