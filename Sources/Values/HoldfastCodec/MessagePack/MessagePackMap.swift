// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The index of a map's keys.
///
/// Programs mostly ask for the keys in the order in which they were written. So a search starts behind the entry that
/// was found last, and only large maps are searched in another way if that fails.
final class MessagePackMap {
    /// An entry with a key that a program can name.
    struct Entry {
        let order: MessagePackKeyOrder
        let key: MessagePackDocument.Position
        let value: MessagePackDocument.Position
    }

    let document: MessagePackDocument
    let position: MessagePackDocument.Position
    private let entries: [Entry]
    @exclusivity(unchecked) private var cursor = 0
    /// The indices of the entries in the order of their keys, once a large map needs them.
    private var sorted: [Int] = []

    /// Reads the keys of a map.
    ///
    /// - Parameters:
    ///   - document: The document.
    ///   - position: Where the map starts.
    /// - Throws: `DecodingError` if there is no map, or if two keys are equal.
    init(in document: MessagePackDocument, at position: MessagePackDocument.Position) throws {
        self.document = document
        self.position = position
        let header = document.header(at: position)
        guard header.kind == .map else { throw document.mismatch([String: Any].self, expected: "a map", at: position) }
        // The document has two bytes for each entry at least, since it was checked.
        var entries: [Entry] = []
        entries.reserveCapacity(header.count)
        var cursor = document.content(of: position)
        for _ in 0..<header.count {
            let (key, value) = (cursor, document.end(of: cursor))
            let keyHeader = document.header(at: key)
            if keyHeader.kind == .text {
                let order = MessagePackKeyOrder(text: document.content(of: keyHeader, at: key))
                entries.append(Entry(order: order, key: key, value: value))
            } else if keyHeader.kind == .integer, let integer = document.integer(at: key, as: Int64.self) {
                entries.append(Entry(order: MessagePackKeyOrder(integer: integer), key: key, value: value))
            }
            cursor = document.end(of: value)
        }
        self.entries = entries
        if let repeated = self.repeatedKey() {
            let name = document.key(at: repeated).stringValue
            throw document.damage(at: Int(repeated.offset), "The map has the key \"\(name)\" twice")
        }
    }

    /// The keys that a program can name.
    var keys: some Sequence<AnyCodingKey> { self.entries.lazy.map { self.document.key(at: $0.key) } }

    /// Finds the value of a key.
    @inline(__always)
    func value(for key: some CodingKey) -> MessagePackDocument.Position? {
        let name = key.stringValue
        let found: Int? =
            name.utf8.withContiguousStorageIfAvailable { self.find(UnsafeRawBufferPointer($0)) }
            ?? Array(name.utf8).withUnsafeBytes { self.find($0) }
        guard let index = found ?? key.intValue.flatMap({ self.find(integer: $0) }) else { return nil }
        self.cursor = index + 1
        return self.entries[index].value
    }

    @inline(__always)
    private func find(_ name: UnsafeRawBufferPointer) -> Int? {
        let order = MessagePackKeyOrder(text: name)
        if self.cursor < self.entries.count, self.matches(self.cursor, order: order, name: name) { return self.cursor }
        return self.search(order, name: name)
    }

    private func find(integer: Int) -> Int? {
        let order = MessagePackKeyOrder(integer: Int64(integer))
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        if self.cursor < self.entries.count, self.matches(self.cursor, order: order, name: none) { return self.cursor }
        return self.search(order, name: none)
    }

    @inline(__always)
    private func matches(_ index: Int, order: MessagePackKeyOrder, name: UnsafeRawBufferPointer) -> Bool {
        let entry = self.entries[index]
        guard entry.order.isLike(order) else { return false }
        return order.length <= 8 || self.text(of: entry).hasBytes(of: name)
    }

    @inline(never)
    private func search(_ order: MessagePackKeyOrder, name: UnsafeRawBufferPointer) -> Int? {
        if self.entries.count <= 16 { return self.entries.indices.first { self.matches($0, order: order, name: name) } }
        if self.sorted.isEmpty { self.sort() }
        var (low, high) = (0, self.sorted.count)
        while low < high {
            let middle = (low + high) / 2
            let entry = self.entries[self.sorted[middle]]
            if entry.order.precedes(order, text: self.text(of: entry), otherText: name) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low < self.sorted.count && self.matches(self.sorted[low], order: order, name: name)
            ? self.sorted[low] : nil
    }

    private func text(of entry: Entry) -> UnsafeRawBufferPointer {
        entry.order.length < 0
            ? UnsafeRawBufferPointer(start: nil, count: 0)
            : self.document.content(of: self.document.header(at: entry.key), at: entry.key)
    }

    private func isKey(_ left: Int, before right: Int) -> Bool {
        let (left, right) = (self.entries[left], self.entries[right])
        return left.order.precedes(right.order, text: self.text(of: left), otherText: self.text(of: right))
    }

    private func sort() { self.sorted = self.entries.indices.sorted { self.isKey($0, before: $1) } }

    /// Finds a key that the map has twice.
    private func repeatedKey() -> MessagePackDocument.Position? {
        let count = self.entries.count
        if count <= 16 {
            for later in 0..<count {
                for earlier in 0..<later where self.entries[earlier].order.isLike(self.entries[later].order) {
                    if !self.isKey(earlier, before: later), !self.isKey(later, before: earlier) {
                        return self.entries[later].key
                    }
                }
            }
            return nil
        }
        if Set(self.entries.map { $0.order.hash(text: self.text(of: $0)) }).count == count { return nil }
        self.sort()
        return zip(self.sorted, self.sorted.dropFirst()).first { !self.isKey($0, before: $1) }.map {
            self.entries[$1].key
        }
    }
}
