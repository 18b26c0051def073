// SPDX-License-Identifier: Apache-2.0

/// Adds up the heap memory of one key and value, with bounded work.
///
/// Bytes are `Double`, because a sample is multiplied by the size of its collection at each level.
struct HeapWalk {
    /// An allocation that the walk has reached.
    private struct Visit {
        /// The number of allocations that were reached before.
        let number: Int
        /// Its bytes with all that it refers to; 0 while these are added up, and once it was found to be shared.
        var bytes = 0.0
    }

    /// The type and reference count before the properties of an instance.
    static let objectHeader = 16
    /// The number of elements of a collection that are measured.
    private static let sampleSize = 128
    /// The number of steps after which each collection gets only ``fewestSteps``.
    private static let usualSteps = 2048
    /// The steps that each collection may take, so that one element does not stand for a few unequal ones.
    private static let fewestSteps = 64
    /// The number of steps after which nothing more is measured.
    private static let maximumSteps = 8192
    /// The depth beyond which nothing is measured, which bounds the stack.
    private static let maximumDepth = 64
    /// The size from which a buffer is counted once if a value has it several times.
    private static let smallestShared = 256.0

    /// The number of parts that were measured.
    private(set) var steps = 0
    /// Whether a part could not be read, or was beyond the limits.
    private(set) var isIncomplete = false
    private var depth = 0
    private var visits: [UInt: Visit] = [:]
    /// The allocations that were reached more than once.
    private var shared: [Visit] = []

    /// The memory that an allocation takes: glibc adds a word, and rounds up to 16 bytes and at least 32.
    static func allocation(_ size: Int) -> Double { Double(max(32, (size + 23) & ~15)) }

    /// A sum as a whole number, of which millions can be added without an overflow.
    static func whole(_ bytes: Double) -> Int { Int(min(bytes, 0x1p40)) }

    /// The heap memory of a value.
    mutating func bytes<Value>(of value: Value, layout: TypeLayout) -> Double {
        layout.parts.isEmpty ? 0 : withUnsafePointer(to: value) { self.bytes(at: $0, layout: layout) }
    }

    /// The heap memory of the value or instance at an address.
    mutating func bytes(at address: UnsafeRawPointer, layout: TypeLayout) -> Double {
        guard self.depth < Self.maximumDepth, self.steps < Self.maximumSteps else {
            self.isIncomplete = true
            return 0
        }
        self.depth += 1
        defer { self.depth -= 1 }
        self.steps += layout.parts.count
        var sum = 0.0
        for part in layout.parts { sum += self.bytes(at: address + part.offset, kind: part.kind) }
        return sum
    }

    private mutating func bytes(at address: UnsafeRawPointer, kind: TypeLayout.Kind) -> Double {
        func load<Value>(_ type: Value.Type) -> Value { address.assumingMemoryBound(to: Value.self).pointee }
        func stated<Value: MemorySized>(_ type: Value.Type) -> Double { Double(max(0, load(type).heapBytes)) }
        func erased<Value>(_ type: Value.Type) -> Any { load(type) }
        switch kind {
        case .string: return self.bytes(of: load(String.self))
        case .sized(let type): return stated(type)
        case .container(let type): return type.heapBytes(at: address, walk: &self)
        case .object: return self.bytes(ofInstance: load(AnyObject.self))
        case .enumeration(let type):
            let size = RuntimeType(type).size
            guard let payload = Mirror(reflecting: _openExistential(type, do: erased)).children.first else { return 0 }
            // A payload that is larger than its enumeration is that of an indirect case.
            return self.bytes(ofContent: payload.value, boxedAbove: size)
        case .existential(let type):
            return self.bytes(ofContent: _openExistential(type, do: erased), boxedAbove: 3 * MemoryLayout<Int>.size)
        case .unreadable:
            self.isIncomplete = true
            return 0
        }
    }

    /// The heap memory of a string; none for a short one or a literal.
    private mutating func bytes(of string: String) -> Double {
        let form = string._classify()
        guard let storage = form._objectIdentifier else { return 0 }
        let size = Self.allocation(33 + max(form._capacity, form._count))
        return self.buffer(UInt(bitPattern: storage), size: size) { _ in 0 }
    }

    private mutating func bytes(ofInstance object: AnyObject) -> Double {
        let address = Unmanaged.passUnretained(object).toOpaque()
        let layout = TypeLayout.ofInstances(of: type(of: object))
        return self.once(UInt(bitPattern: address)) { walk in
            let size = Self.allocation(layout.size)
            if layout.isSizedObject, let sized = object as? any MemorySized {
                return size + Double(max(0, sized.heapBytes))
            }
            return size + withExtendedLifetime(object) { walk.bytes(at: address, layout: layout) }
        }
    }

    /// The heap memory of a value whose type is known only now, with the box that it needs beyond a size.
    private mutating func bytes(ofContent content: Any, boxedAbove limit: Int) -> Double {
        // Reflection and casts take about as long as this number of other parts.
        self.steps += 8
        func measure<Content>(_ type: Content.Type) -> Double {
            let layout = TypeLayout.of(type)
            let box = layout.size > limit ? Self.allocation(Self.objectHeader + layout.size) : 0
            guard !layout.parts.isEmpty, let content = content as? Content else { return box }
            return box + self.bytes(of: content, layout: layout)
        }
        return _openExistential(type(of: content), do: measure)
    }

    /// The memory of a buffer and its content, or 0 if it is large and was counted before.
    mutating func buffer(_ address: UInt, size: Double, content: (inout HeapWalk) -> Double) -> Double {
        // A buffer that is the whole value is not shared, and remembering it would allocate.
        guard size >= Self.smallestShared, self.steps > 2 || self.depth > 1 else { return size + content(&self) }
        return self.once(address) { size + content(&$0) }
    }

    /// Measures an allocation when it is reached for the first time, which also ends cycles.
    private mutating func once(_ address: UInt, measure: (inout HeapWalk) -> Double) -> Double {
        if let visit = self.visits[address] {
            if visit.bytes > 0 { self.shared.append(visit) }
            self.visits[address]?.bytes = 0
            return 0
        }
        self.visits[address] = Visit(number: self.visits.count)
        let bytes = measure(&self)
        self.visits[address]?.bytes = bytes
        return bytes
    }

    /// The heap memory of the elements of a collection, from a sample if there are many.
    ///
    /// - Parameters:
    ///   - count: The number of elements.
    ///   - element: Measures the element with an index; a collection in random order may take its next one instead.
    /// - Returns: The bytes.
    mutating func elements(count: Int, element: (inout HeapWalk, Int) -> Double) -> Double {
        let (firstVisit, firstShared) = (self.visits.count, self.shared.count)
        let stride = count > 2 ? Self.stride(through: count) : 1
        var (sum, measured, index) = (0.0, 0, 0)
        let lastStep = max(Self.usualSteps, min(self.steps + Self.fewestSteps, Self.maximumSteps))
        while measured < min(count, Self.sampleSize), measured == 0 || self.steps < lastStep {
            index = (index + stride) % count
            sum += element(&self, index)
            measured += 1
        }
        guard measured < count else { return sum }
        // What several elements of the sample share exists once, however many elements there are.
        let common = min(sum, self.shared[firstShared...].reduce(0) { $0 + ($1.number >= firstVisit ? $1.bytes : 0) })
        return min(common + (sum - common) * Double(count) / Double(measured), 0x1p60)
    }

    /// A step that reaches each index once, and is near the golden ratio, which spreads any number of steps evenly.
    private static func stride(through count: Int) -> Int {
        var stride = Int(Double(count) * 0.618_033_988_749_895)
        while true {
            var (divisor, rest) = (count, stride)
            while rest != 0 { (divisor, rest) = (rest, divisor % rest) }
            if divisor == 1 { return stride }
            stride += 1
        }
    }
}
