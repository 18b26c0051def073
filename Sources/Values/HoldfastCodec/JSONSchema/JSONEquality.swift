// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

extension JSONView {
    /// A hash of a value that does not depend on the order of properties and on how numbers and strings are written.
    func hash(of index: Int) -> Int {
        let entry = self[index]
        var hasher = Hasher()
        switch entry.kind {
        case .null, .no, .yes: hasher.combine(entry.kind)
        case .number: hasher.combine(JSONNumber(self.content(of: entry)))
        case .string: hasher.combine(bytes: self.content(of: entry))
        case .array:
            hasher.combine(entry.kind)
            for child in self.children(of: index) { hasher.combine(self.hash(of: child)) }
        case .object:
            var sum = 0
            for child in self.children(of: index) {
                var property = Hasher()
                property.combine(bytes: self.content(of: self[child]))
                property.combine(self.hash(of: child + 1))
                sum &+= property.finalize()
            }
            hasher.combine(sum)
        }
        return hasher.finalize()
    }

    /// Whether two values are equal, which may belong to different documents.
    func isValue(at index: Int, equalTo otherIndex: Int, in other: JSONView) -> Bool {
        let (entry, otherEntry) = (self[index], other[otherIndex])
        guard entry.kind == otherEntry.kind else { return false }
        switch entry.kind {
        case .null, .no, .yes: return true
        case .number: return JSONNumber(self.content(of: entry)) == JSONNumber(other.content(of: otherEntry))
        case .string: return JSONBytes.isString(self.content(of: entry), equalTo: other.content(of: otherEntry))
        case .array:
            guard entry.count == otherEntry.count else { return false }
            return zip(self.children(of: index), other.children(of: otherIndex)).allSatisfy {
                self.isValue(at: $0, equalTo: $1, in: other)
            }
        case .object:
            guard entry.count == otherEntry.count else { return false }
            return zip(self.sortedNames(of: index), other.sortedNames(of: otherIndex)).allSatisfy {
                JSONBytes.isString(self.content(of: self[$0]), equalTo: other.content(of: other[$1]))
                    && self.isValue(at: $0 + 1, equalTo: $1 + 1, in: other)
            }
        }
    }

    private func sortedNames(of index: Int) -> [Int] {
        self.children(of: index).sorted { left, right in
            let (name, other) = (self.content(of: self[left]), self.content(of: self[right]))
            // A name that stands there twice keeps its order.
            return JSONBytes.isString(name, equalTo: other) ? left < right : name.lexicographicallyPrecedes(other)
        }
    }

    /// Two elements of an array that are equal, by their numbers.
    func equalElements(of index: Int) -> (first: Int, second: Int)? {
        // A few scalars are compared faster with each other than by their hashes.
        let count = Int(self[index].count)
        if count <= 8, self[index].next == index + 1 + count {
            for second in 0..<count {
                for first in 0..<second
                where self.isValue(at: index + 1 + first, equalTo: index + 1 + second, in: self) {
                    return (first, second)
                }
            }
            return nil
        }
        let children = self.children(of: index)
        let sorted = children.enumerated().map { (hash: self.hash(of: $0.element), position: $0.offset) }
            .sorted { ($0.hash, $0.position) < ($1.hash, $1.position) }
        for (left, right) in zip(sorted, sorted.dropFirst()) where left.hash == right.hash {
            if self.isValue(at: children[left.position], equalTo: children[right.position], in: self) {
                return (left.position, right.position)
            }
        }
        return nil
    }
}
