// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A type of the standard library or of Foundation whose storage the estimate knows.
protocol HeapContainer: SendableMetatype {
    /// Whether no value of the type refers to the heap.
    static var isInline: Bool { get }

    /// The bytes of the storage, and those that its content refers to.
    func heapBytes(walk: inout HeapWalk) -> Double
}

extension HeapContainer {
    static var isInline: Bool { false }

    /// The heap memory of the container at an address.
    static func heapBytes(at address: UnsafeRawPointer, walk: inout HeapWalk) -> Double {
        address.assumingMemoryBound(to: Self.self).pointee.heapBytes(walk: &walk)
    }
}

extension Optional: HeapContainer {
    static var isInline: Bool { TypeLayout.of(Wrapped.self).parts.isEmpty }

    func heapBytes(walk: inout HeapWalk) -> Double {
        self.map { walk.bytes(of: $0, layout: TypeLayout.of(Wrapped.self)) } ?? 0
    }
}

extension Data: HeapContainer {
    func heapBytes(walk: inout HeapWalk) -> Double {
        // Up to 14 bytes are in the value; more need an instance that points to them.
        guard self.count > 14 else { return 0 }
        let address = self.withUnsafeBytes { UInt(bitPattern: $0.baseAddress) }
        return walk.buffer(address, size: HeapWalk.allocation(65) + HeapWalk.allocation(self.count)) { _ in 0 }
    }
}

extension Array: HeapContainer {
    func heapBytes(walk: inout HeapWalk) -> Double {
        self.withUnsafeBufferPointer { walk.array($0, capacity: self.capacity) }
    }
}

extension ContiguousArray: HeapContainer {
    func heapBytes(walk: inout HeapWalk) -> Double {
        self.withUnsafeBufferPointer { walk.array($0, capacity: self.capacity) }
    }
}

extension ArraySlice: HeapContainer {
    func heapBytes(walk: inout HeapWalk) -> Double {
        self.withUnsafeBufferPointer { walk.array($0, capacity: self.count) }
    }
}

extension Set: HeapContainer {
    func heapBytes(walk: inout HeapWalk) -> Double {
        let table = HeapWalk.hashTable(capacity: self.capacity, stride: MemoryLayout<Element>.stride)
        return walk.buffer(unsafeBitCast(self, to: UInt.self), size: table) { $0.unordered(self) }
    }
}

extension Dictionary: HeapContainer {
    func heapBytes(walk: inout HeapWalk) -> Double {
        let stride = MemoryLayout<Key>.stride + MemoryLayout<Value>.stride
        let table = HeapWalk.hashTable(capacity: self.capacity, stride: stride)
        return walk.buffer(unsafeBitCast(self, to: UInt.self), size: table) { $0.unordered(self) }
    }
}

extension HeapWalk {
    /// The storage of an array: a header of 32 bytes, and the elements.
    fileprivate mutating func array<Element>(_ elements: UnsafeBufferPointer<Element>, capacity: Int) -> Double {
        guard capacity > 0, let start = UnsafeRawPointer(elements.baseAddress) else { return 0 }
        let stride = MemoryLayout<Element>.stride
        return self.buffer(UInt(bitPattern: start), size: Self.allocation(32 + capacity * stride)) { walk in
            if Element.self == UInt8.self { return 0 }
            let layout = TypeLayout.of(Element.self)
            guard !layout.parts.isEmpty else { return 0 }
            return walk.elements(count: elements.count) { $0.bytes(at: start + $1 * stride, layout: layout) }
        }
    }

    /// What the elements of a set or dictionary refer to; the first ones are a random sample.
    fileprivate mutating func unordered<Elements: Collection>(_ elements: Elements) -> Double {
        let layout = TypeLayout.of(Elements.Element.self)
        guard !layout.parts.isEmpty else { return 0 }
        var iterator = elements.makeIterator()
        return self.elements(count: elements.count) { walk, _ in
            iterator.next().map { walk.bytes(of: $0, layout: layout) } ?? 0
        }
    }

    /// The storage of a set or dictionary: a header, and a power of two of buckets with a bit for each.
    fileprivate static func hashTable(capacity: Int, stride: Int) -> Double {
        guard capacity > 0 else { return 0 }
        // The capacity is three quarters of the buckets.
        let buckets = 1 << (Int.bitWidth - capacity.leadingZeroBitCount)
        return Self.allocation(64 + (buckets + 63) / 64 * 8 + buckets * stride)
    }
}
