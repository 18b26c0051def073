// SPDX-License-Identifier: Apache-2.0

extension Int {
    /// Adds a count that may come from another process; the result is at most `Int.max`.
    package mutating func addSaturating(_ count: Int) {
        let (sum, overflow) = self.addingReportingOverflow(count)
        self = overflow ? .max : sum
    }
}
