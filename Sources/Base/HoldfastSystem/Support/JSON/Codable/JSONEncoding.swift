// SPDX-License-Identifier: Apache-2.0

/// Encodes a value as Foundation's `JSONEncoder` does with sorted keys, but without an object for each of its parts.
///
/// Values add nodes to one list, in any order. The nodes are then written, with the members of each object sorted.
package final class JSONEncoding {
    /// The limit of Foundation, which earlier versions decode with.
    static let maximumDepth = 512
    private static let escaper = JSONEscaper(shortForms: ["\n", "\t"])

    private struct Member: Hashable {
        let parent: Int
        let name: [UInt8]
    }

    let userInfo: [CodingUserInfoKey: Any]
    private let writeDate: (Date, any Encoder) throws -> Void
    // No access stays open while a value encodes itself.
    @exclusivity(unchecked) private var nodes = [JSONNode()]
    @exclusivity(unchecked) private var texts: [UInt8] = []
    /// The members that a value may ask for again as nested containers, and the last one of each object among them.
    private var members: [Member: Int] = [:]
    private var lastIndexed: [Int: Int] = [:]
    /// Why a container could not be made, where the function that makes it cannot throw.
    private var failure: EncodingError?
    /// Whether there is a null or a `Decimal` that is no number, which may not be read back as it was.
    package private(set) var hasDoubtfulValue = false

    /// Creates the encoding of one value.
    package init(
        userInfo: [CodingUserInfoKey: Any] = [:],
        writeDate: @escaping (Date, any Encoder) throws -> Void = { try $0.encode(to: $1) }
    ) {
        self.userInfo = userInfo
        self.writeDate = writeDate
        self.nodes.reserveCapacity(32)
        self.texts.reserveCapacity(512)
    }

    /// Returns the JSON of a value.
    ///
    /// - Throws: `EncodingError`, or the error of the value.
    package func bytes(of value: some Encodable) throws -> [UInt8] {
        try self.encode(value, as: 0)
        if let failure = self.failure { throw failure }
        guard self.nodes[0].kind != .empty else { throw self.refusal(of: value, as: 0, because: "It encodes nothing.") }
        // A node adds at most two brackets, a colon and a comma.
        return Array(unsafeUninitializedCapacity: self.texts.count + 4 * self.nodes.count) { bytes, count in
            self.nodes.withUnsafeBufferPointer { nodes in
                self.texts.withUnsafeBufferPointer { texts in
                    var writer = JSONNodeWriter(nodes: nodes, texts: texts, output: bytes)
                    writer.write(0)
                    count = writer.count
                }
            }
        }
    }

    // MARK: - Encoding

    func encode<Value: Encodable>(_ value: Value, as node: Int) throws {
        if Value.self == String.self { return self.set(node, to: unsafeBitCast(value, to: String.self)) }
        if Value.self == Int.self { return self.set(node, to: unsafeBitCast(value, to: Int.self)) }
        if Value.self == Double.self { return try self.set(node, to: unsafeBitCast(value, to: Double.self)) }
        if Value.self == Data.self {
            return self.set(node, to: unsafeBitCast(value, to: Data.self).base64EncodedString())
        }
        if Value.self == URL.self { return self.set(node, to: unsafeBitCast(value, to: URL.self).absoluteString) }
        if Value.self == Decimal.self {
            let decimal = unsafeBitCast(value, to: Decimal.self)
            if decimal.isNaN { self.hasDoubtfulValue = true }
            return self.set(node, toLiteral: decimal.description)
        }
        let encoder = JSONValueEncoder(encoding: self, node: node)
        if Value.self == Date.self { return try self.writeDate(unsafeBitCast(value, to: Date.self), encoder) }
        if let failure = self.failure { throw failure }
        try value.encode(to: encoder)
    }

    /// Encodes a value, or leaves the node as it was, so that the caller can encode another value instead.
    func encodeOrUndo(_ value: some Encodable, as node: Int) throws {
        let before = self.nodes[node]
        do { try self.encode(value, as: node) } catch {
            self.nodes[node] = before
            if self.lastIndexed[node] != nil {
                self.members = [:]
                self.lastIndexed = [:]
            }
            throw error
        }
    }

    func set(_ node: Int, to string: String) { self.setScalar(node, text: self.quote(string)) }

    @inline(__always)
    func set(_ node: Int, to number: some BinaryFloatingPoint & CustomStringConvertible) throws {
        guard number.isFinite else { throw self.refusal(of: number, as: node, because: "JSON has no such number.") }
        var text = number.description
        text.withUTF8 { text in
            let isWhole = text[text.count - 2] == UInt8(ascii: ".") && text.last == UInt8(ascii: "0")
            self.set(node, toBytes: UnsafeBufferPointer(rebasing: text.dropLast(isWhole ? 2 : 0)))
        }
    }

    /// Writes the digits itself, which takes a quarter of the time of `description`.
    func set(_ node: Int, to number: Int) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 20) { digits in
            var start = digits.count
            var rest = number.magnitude
            repeat {
                start -= 1
                digits[start] = UInt8(ascii: "0") + UInt8(rest % 10)
                rest /= 10
            } while rest > 0
            if number < 0 {
                start -= 1
                digits[start] = UInt8(ascii: "-")
            }
            self.set(node, toBytes: UnsafeBufferPointer(rebasing: digits[start...]))
        }
    }

    func setNull(_ node: Int) {
        self.hasDoubtfulValue = true
        self.set(node, toLiteral: "null")
    }

    func set(_ node: Int, toLiteral literal: consuming String) { literal.withUTF8 { self.set(node, toBytes: $0) } }

    private func set(_ node: Int, toBytes bytes: UnsafeBufferPointer<UInt8>) {
        self.texts.append(contentsOf: bytes)
        self.setScalar(node, text: self.texts.count - bytes.count..<self.texts.count)
    }

    private func setScalar(_ node: Int, text: Range<Int>) {
        self.nodes[node].kind = .scalar
        self.nodes[node].text = text
    }

    private func quote(_ string: String) -> Range<Int> {
        let start = self.texts.count
        Self.escaper.write(string, to: &self.texts)
        return start..<self.texts.count
    }

    // MARK: - Containers

    /// Makes a node a container, which it may be already.
    func open(_ node: Int, as kind: JSONNode.Kind) {
        if self.nodes[node].kind != .empty, self.nodes[node].kind != kind {
            self.failure = self.refusal(of: kind, as: node, because: "It was encoded as another kind of value already.")
        } else if self.nodes[node].depth >= Self.maximumDepth {
            self.failure = self.refusal(of: kind, as: node, because: "It is nested too deeply.")
        }
        self.nodes[node].kind = kind
    }

    /// Adds a child to a container, unless its encoding throws.
    @inline(__always)
    @discardableResult
    func add(to parent: Int, named name: String? = nil, encode: (Int) throws -> Void) rethrows -> Int {
        let node = self.nodes.count
        let name = name.map(self.quote) ?? 0..<0
        self.nodes.append(JSONNode(name: name, parent: parent, depth: self.nodes[parent].depth + 1))
        try encode(node)
        self.nodes[node].previous = self.nodes[parent].last
        self.nodes[parent].last = node
        self.nodes[parent].count += 1
        return node
    }

    /// Returns the member of an object that is a container of a kind, and adds it unless it is there.
    func member(of parent: Int, named name: String, kind: JSONNode.Kind) -> Int {
        // Each member is indexed once, and only in an object that has nested containers.
        var unindexed: [Int] = []
        var member = self.nodes[parent].last
        while member > 0, member != self.lastIndexed[parent] {
            unindexed.append(member)
            member = self.nodes[member].previous
        }
        for node in unindexed.reversed() {
            self.members[Member(parent: parent, name: Array(self.texts[self.nodes[node].name]))] = node
        }
        self.lastIndexed[parent] = self.nodes[parent].last
        var quoted: [UInt8] = []
        Self.escaper.write(name, to: &quoted)
        if let earlier = self.members[Member(parent: parent, name: quoted)], self.nodes[earlier].kind == kind {
            return earlier
        }
        return self.add(to: parent, named: name) { _ in }
    }

    func count(of node: Int) -> Int { self.nodes[node].count }

    func path(to node: Int) -> [any CodingKey] {
        guard node > 0 else { return [] }
        let parent = self.nodes[node].parent
        let key = JSONText(self.texts[self.nodes[node].name])?.string.map(AnyCodingKey.init(stringValue:))
        return self.path(to: parent) + [key ?? AnyCodingKey(index: self.nodes[parent].count)]
    }

    private func refusal(of value: Any, as node: Int, because reason: String) -> EncodingError {
        .invalidValue(value, EncodingError.Context(codingPath: self.path(to: node), debugDescription: reason))
    }
}
