// SPDX-License-Identifier: Apache-2.0

/// A value in a ``JSONEncoding``; nodes refer to each other by their indices.
struct JSONNode {
    enum Kind: UInt8 {
        /// Nothing was encoded, which is written as an empty object.
        case empty
        case scalar
        case array
        case object
    }

    var kind = Kind.empty
    /// The name in quotation marks, and the JSON of a scalar, as ranges of the encoding's texts.
    var name = 0..<0
    var text = 0..<0
    var parent = 0
    var depth = 0
    /// The last child, and the sibling before this node; 0 for none.
    var last = 0
    var previous = 0
    var count = 0
}

/// Writes nodes as JSON, with the members of each object sorted by their names.
struct JSONNodeWriter {
    private let nodes: UnsafeBufferPointer<JSONNode>
    private let texts: UnsafeBufferPointer<UInt8>
    private let output: UnsafeMutableBufferPointer<UInt8>
    /// The number of bytes that were written.
    private(set) var count = 0

    /// Creates a writer whose output has room for all nodes.
    init(
        nodes: UnsafeBufferPointer<JSONNode>,
        texts: UnsafeBufferPointer<UInt8>,
        output: UnsafeMutableBufferPointer<UInt8>
    ) {
        self.nodes = nodes
        self.texts = texts
        self.output = output
    }

    mutating func write(_ index: Int) {
        let node = self.nodes[index]
        if node.kind == .scalar { return self.append(node.text) }
        withUnsafeTemporaryAllocation(of: Int.self, capacity: node.count) { buffer in
            var children = UnsafeMutableBufferPointer(rebasing: buffer.prefix(node.count))
            var child = node.last
            for position in children.indices.reversed() {
                children[position] = child
                child = self.nodes[child].previous
            }
            if node.kind == .array { self.write(elements: children) } else { self.write(members: &children) }
        }
    }

    private mutating func write(elements: UnsafeMutableBufferPointer<Int>) {
        self.append("[")
        for position in elements.indices {
            if position > 0 { self.append(",") }
            self.write(elements[position])
        }
        self.append("]")
    }

    private mutating func write(members: inout UnsafeMutableBufferPointer<Int>) {
        members.sort { self.name(of: $0).lexicographicallyPrecedes(self.name(of: $1)) }
        self.append("{")
        let start = self.count
        for position in members.indices {
            // The sort is stable, so the last value of a name counts.
            let name = self.name(of: members[position])
            if position + 1 < members.count, name.elementsEqual(self.name(of: members[position + 1])) { continue }
            if self.count > start { self.append(",") }
            self.append(self.nodes[members[position]].name)
            self.append(":")
            self.write(members[position])
        }
        self.append("}")
    }

    /// Returns the name of a member without its quotation marks.
    private func name(of index: Int) -> UnsafeBufferPointer<UInt8> {
        let name = self.nodes[index].name
        return UnsafeBufferPointer(rebasing: self.texts[name.lowerBound + 1..<name.upperBound - 1])
    }

    private mutating func append(_ character: Unicode.Scalar) {
        self.output[self.count] = UInt8(ascii: character)
        self.count += 1
    }

    private mutating func append(_ text: Range<Int>) {
        let target = UnsafeMutableBufferPointer(rebasing: self.output[self.count..<self.count + text.count])
        self.count += target.initialize(fromContentsOf: UnsafeBufferPointer(rebasing: self.texts[text]))
    }
}
