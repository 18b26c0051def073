// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
package import Testing

/// Suites that a plain `swift test` compiles and skips.
extension Trait where Self == ConditionTrait {
    /// A suite of `make faults`, which needs further servers, and the machine for itself.
    package static var fault: Self { .enabled(if: isAsked(for: "fault"), "`make faults` runs it") }

    /// A suite that needs the Python libraries that `make traits` installs.
    package static var withPartners: Self { .enabled(if: isAsked(for: "trait"), "`make traits` runs it") }
}

private func isAsked(for kind: String) -> Bool {
    getenv("HOLDFAST_TESTS").map { String(cString: $0).contains(kind) } ?? false
}
