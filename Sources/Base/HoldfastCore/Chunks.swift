// SPDX-License-Identifier: Apache-2.0

extension Array {
    /// Returns the elements in order, in groups of a length; the last one can be shorter.
    package func chunked(by length: Int) -> [[Element]] {
        stride(from: 0, to: self.count, by: length).map { Array(self[$0..<Swift.min($0 + length, self.count)]) }
    }
}
