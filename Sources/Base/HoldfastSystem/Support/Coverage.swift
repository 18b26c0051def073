// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What a figure for operators was made from, and when.
package struct Coverage: Sendable, Hashable {
    /// How much was looked at.
    package enum Kind: String, Sendable {
        /// Everything.
        case complete
        /// A part that is spread over the whole.
        case sampled
        /// A part that says nothing about the rest, so that sums are lower bounds.
        case partial
    }

    /// How much was looked at.
    package var kind: Kind
    /// How long ago that was.
    package var age: Duration

    /// Describes a figure.
    package init(_ kind: Kind, age: Duration = .zero) { (self.kind, self.age) = (kind, age) }

    /// The member `coverage` of an object with figures.
    package var json: JSONValue {
        .object(["kind": .string(self.kind.rawValue), "age_s": .decimal(self.age.inSeconds, places: 1)])
    }
}
