// SPDX-License-Identifier: Apache-2.0

extension Array {
    /// Returns the elements in order, in groups of a length; the last one can be shorter.
    @inlinable
    package func chunked(by length: Int) -> [[Element]] {
        if 1...length ~= self.count { return [self] }
        return stride(from: 0, to: self.count, by: length).map { Array(self[$0..<Swift.min($0 + length, self.count)]) }
    }
}
