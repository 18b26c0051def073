// SPDX-License-Identifier: Apache-2.0

/// Finds the names of properties, and other strings that a schema lists.
struct JSONNameTable: Sendable {
    private var names: [[UInt8]] = []
    /// The number of each name plus one, at the first free slot from that of its hash on.
    ///
    /// At least half of the slots are 0, which stands for no name.
    private var slots: [UInt32] = []

    /// The number of names.
    var count: Int { self.names.count }

    /// The number of a name, which is added if it is new.
    mutating func insert(_ name: UnsafeRawBufferPointer) -> Int {
        if let index = self.index(of: name) { return index }
        self.names.append(Array(name))
        if 2 * self.names.count > self.slots.count {
            self.slots = [UInt32](repeating: 0, count: max(8, 2 * self.slots.count))
            for index in self.names.indices { self.occupySlot(for: index) }
        } else {
            self.occupySlot(for: self.names.count - 1)
        }
        return self.names.count - 1
    }

    private mutating func occupySlot(for index: Int) {
        let mask = self.slots.count - 1
        var slot = self.names[index].withUnsafeBytes { Self.hash($0) } & mask
        while self.slots[slot] != 0 { slot = (slot + 1) & mask }
        self.slots[slot] = UInt32(truncatingIfNeeded: index + 1)
    }

    /// The number of a name, counted from 0 in the order in which they were added.
    @inline(__always)
    func index(of name: UnsafeRawBufferPointer) -> Int? {
        let mask = self.slots.count - 1
        guard mask > 0 else { return nil }
        var slot = Self.hash(name) & mask
        while self.slots[slot] != 0 {
            let index = Int(self.slots[slot]) - 1
            if self.isName(index, equalTo: name) { return index }
            slot = (slot + 1) & mask
        }
        return nil
    }

    /// The number of a name that probably is the one with a certain number.
    @inline(__always)
    func index(of name: UnsafeRawBufferPointer, expected: Int) -> Int? {
        if expected < self.names.count, self.isName(expected, equalTo: name) { return expected }
        return self.index(of: name)
    }

    @inline(__always)
    private func isName(_ index: Int, equalTo name: UnsafeRawBufferPointer) -> Bool {
        self.names[index].withUnsafeBytes { JSONBytes.isString($0, equalTo: name) }
    }

    /// The name with a number.
    func name(at index: Int) -> String { String(decoding: self.names[index], as: UTF8.self) }

    /// Differs in each process, so that nobody can choose names with equal hashes.
    private static let seed = UInt64.random(in: 0...UInt64.max) | 1

    @inline(__always)
    private static func hash(_ name: UnsafeRawBufferPointer) -> Int {
        var hash = UInt64(truncatingIfNeeded: name.count) ^ Self.seed
        var offset = 0
        while name.count - offset >= 8 {
            hash = Self.mix(hash ^ name.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            offset += 8
        }
        var rest: UInt64 = 0
        while offset < name.count {
            rest = rest << 8 | UInt64(name[offset])
            offset += 1
        }
        return Int(truncatingIfNeeded: Self.mix(hash ^ rest))
    }

    @inline(__always)
    private static func mix(_ value: UInt64) -> UInt64 {
        let product = value.multipliedFullWidth(by: 0x9e37_79b9_7f4a_7c15 ^ Self.seed)
        return product.high ^ product.low
    }
}

/// Comparisons of bytes.
enum JSONBytes {
    /// Whether two strings are the same, eight bytes of which are compared at a time.
    @inline(__always)
    static func isString(_ left: UnsafeRawBufferPointer, equalTo right: UnsafeRawBufferPointer) -> Bool {
        guard left.count == right.count else { return false }
        var offset = 0
        while left.count - offset >= 8 {
            let word = left.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            if word != right.loadUnaligned(fromByteOffset: offset, as: UInt64.self) { return false }
            offset += 8
        }
        while offset < left.count {
            if left[offset] != right[offset] { return false }
            offset += 1
        }
        return true
    }
}
