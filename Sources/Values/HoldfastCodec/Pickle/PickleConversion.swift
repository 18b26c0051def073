// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Turns the containers of a pickle into a ``PythonValue``, and counts what it contains.
struct PickleConversion {
    /// A container that the pickle uses more than once.
    private enum Shared {
        /// It is being converted, and must not occur inside of itself.
        case unfinished
        /// It has been converted.
        case finished(PythonValue, nodes: Int, height: Int)
    }

    private let objects: PickleObjects
    private let limits: PickleLimits
    private var shared: [Int: Shared] = [:]
    private var nodes = 0
    private var depth = 0
    /// The largest depth since the last look.
    private var deepest = 0

    /// Creates a conversion of the containers of a pickle.
    init(of objects: PickleObjects, limits: PickleLimits) {
        self.objects = objects
        self.limits = limits
    }

    /// Returns the value of an item.
    mutating func value(of item: PickleItem) throws(PickleError) -> PythonValue {
        switch item {
        case .value(let value):
            try self.count(1 + Self.length(of: value) / 64)
            return value
        case .oldText(let text): return try self.value(of: .value(.text(text)))
        case .object(let object):
            return try self.objects.isShared(object) ? self.value(ofShared: object) : self.value(ofObject: object)
        case .type(.getattr(let name)): throw PickleType.refusal(of: name)
        case .type(let type):
            throw PickleError(.unsupportedValue, message: "the pickle contains the type \(type), not an instance of it")
        case .timeZone, .namedZone:
            throw PickleError(.unsupportedValue, message: "the pickle contains a time zone without a time")
        }
    }

    private static func length(of value: PythonValue) -> Int {
        switch value {
        case .text(let text): text.utf8.count
        case .bytes(let bytes): bytes.count
        case .largeInt(let number): number.littleEndianBytes.count
        case .decimal(let number): number.description.utf8.count
        default: 0
        }
    }

    private mutating func count(_ nodes: Int) throws(PickleError) {
        // No sum overflows, because both parts have passed this check.
        guard nodes <= self.limits.nodes - self.nodes else {
            throw PickleError(.limitExceeded, message: "the pickle describes more than \(self.limits.nodes) values")
        }
        self.nodes += nodes
    }

    private func check(depth: Int) throws(PickleError) {
        guard depth <= self.limits.nesting else {
            throw PickleError(.limitExceeded, message: "the pickle is nested deeper than \(self.limits.nesting) levels")
        }
    }

    /// Converts a container once, and counts it each time.
    private mutating func value(ofShared object: Int) throws(PickleError) -> PythonValue {
        switch self.shared[object] {
        case .unfinished: throw PickleError(.selfContaining, message: "a container of the pickle contains itself")
        case .finished(let value, let nodes, let height):
            try self.count(nodes)
            try self.check(depth: self.depth + height)
            self.deepest = max(self.deepest, self.depth + height)
            return value
        case nil:
            self.shared[object] = .unfinished
            let (nodesBefore, deepestBefore) = (self.nodes, self.deepest)
            self.deepest = self.depth
            let value = try self.value(ofObject: object)
            self.shared[object] = .finished(
                value,
                nodes: self.nodes - nodesBefore,
                height: self.deepest - self.depth
            )
            self.deepest = max(self.deepest, deepestBefore)
            return value
        }
    }

    private mutating func value(ofObject object: Int) throws(PickleError) -> PythonValue {
        self.depth += 1
        defer { self.depth -= 1 }
        self.deepest = max(self.deepest, self.depth)
        try self.check(depth: self.depth)
        try self.count(1)
        switch self.objects.kind(of: object) {
        case .list: return .list(try self.values(in: object))
        case .tuple: return .tuple(try self.values(in: object))
        case .set: return .set(PythonSet(try self.values(in: object, areKeys: true)))
        case .frozenset: return .frozenset(PythonSet(try self.values(in: object, areKeys: true)))
        case .dictionary, .attributes: return .dictionary(PythonDictionary(try self.pairs(in: object)))
        case .uuid: return try self.uuid(object)
        }
    }

    private mutating func values(in object: Int, areKeys: Bool = false) throws(PickleError) -> [PythonValue] {
        var values: [PythonValue] = []
        values.reserveCapacity(self.objects.count(of: object))
        var cursor = self.objects.cursor(of: object)
        while let item = self.objects.next(&cursor) {
            let value = try self.value(of: item)
            if areKeys { try self.check(key: value) }
            values.append(value)
        }
        return values
    }

    private mutating func pairs(in object: Int) throws(PickleError) -> [PythonDictionary.Element] {
        var pairs: [PythonDictionary.Element] = []
        pairs.reserveCapacity(self.objects.count(of: object) / 2)
        var cursor = self.objects.cursor(of: object)
        while let key = self.objects.next(&cursor), let item = self.objects.next(&cursor) {
            let key = try self.value(of: key)
            try self.check(key: key)
            pairs.append((key, try self.value(of: item)))
        }
        return pairs
    }

    private func check(key: PythonValue) throws(PickleError) {
        guard key.isHashable else {
            throw PickleError(
                .damaged,
                message: "a \(key.typeName) is a key or an element of a set, which Python does not allow"
            )
        }
    }

    /// The UUID whose attribute `int` is its number.
    private mutating func uuid(_ object: Int) throws(PickleError) -> PythonValue {
        for (key, value) in try self.pairs(in: object) where key == "int" {
            let bytes: [UInt8]
            switch value {
            case .int(let number) where number >= 0:
                bytes = (0..<8).map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) }
            case .largeInt(let number) where !number.isNegative && number.littleEndianBytes.count <= 17:
                bytes = number.littleEndianBytes
            default: continue
            }
            if let uuid = UUID(littleEndianBytes: bytes) { return .uuid(uuid) }
        }
        throw PickleError(.damaged, message: "a UUID of the pickle has no number of 128 bits")
    }
}

extension UUID {
    /// Creates a UUID from the bytes of its number, the lowest first.
    fileprivate init?(littleEndianBytes bytes: [UInt8]) {
        guard bytes.count <= 16 || bytes[16] == 0 else { return nil }
        let all = bytes.prefix(16) + Array(repeating: 0, count: max(0, 16 - bytes.count))
        self.init(
            uuid: (
                all[15], all[14], all[13], all[12], all[11], all[10], all[9], all[8], all[7], all[6], all[5], all[4],
                all[3], all[2], all[1], all[0]
            )
        )
    }
}
