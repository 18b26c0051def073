// SPDX-License-Identifier: Apache-2.0

/// A Python `dict`: pairs of keys and values in the order in which they were inserted.
///
/// Two dictionaries are equal if they have the same pairs in any order.
public struct PythonDictionary: Sendable, Sequence {
    /// A key with its value.
    public typealias Element = (key: PythonValue, value: PythonValue)

    /// The pairs in their order.
    public private(set) var pairs: [Element]

    /// The number of pairs.
    public var count: Int { self.pairs.count }

    /// Whether there are no pairs.
    public var isEmpty: Bool { self.pairs.isEmpty }

    /// Creates a dictionary.
    ///
    /// - Parameter pairs: The pairs in their order. If a key occurs twice, its last value counts.
    public init(_ pairs: [Element] = []) {
        self.pairs = pairs
    }

    /// Returns the pairs one after the other.
    ///
    /// - Returns: An iterator.
    public func makeIterator() -> IndexingIterator<[Element]> { self.pairs.makeIterator() }

    /// The value of a key, or `nil` if there is none.
    ///
    /// It is found by comparing one key after the other.
    ///
    /// - Parameter key: The key.
    public subscript(key: PythonValue) -> PythonValue? {
        get { self.pairs.last { $0.key == key }?.value }
        set {
            let index = self.pairs.lastIndex { $0.key == key }
            switch (index, newValue) {
            case (let index?, let value?): self.pairs[index].value = value
            case (nil, let value?): self.pairs.append((key, value))
            case (_, nil): self.pairs.removeAll { $0.key == key }
            }
        }
    }

    /// The value of a string, which is the usual kind of key.
    func value(ofText name: String) -> PythonValue? {
        for index in self.pairs.indices.reversed() {
            if case .text(let text) = self.pairs[index].key, text == name { return self.pairs[index].value }
        }
        return Optional.none
    }

    /// The pairs for comparison, each key once.
    private var table: [PythonValue: PythonValue] {
        Dictionary(self.pairs.lazy.map { ($0.key, $0.value) }) { $1 }
    }
}

extension PythonDictionary: Hashable {
    /// Returns whether two dictionaries have the same pairs in any order.
    ///
    /// - Parameters:
    ///   - left: A dictionary.
    ///   - right: Another one.
    /// - Returns: Whether they are equal.
    public static func == (left: Self, right: Self) -> Bool {
        left.count == right.count && left.pairs.elementsEqual(right.pairs) { $0 == $1 } || left.table == right.table
    }

    /// Adds the pairs to a hash, whatever their order.
    ///
    /// - Parameter hasher: The hash.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(self.table)
    }
}

extension PythonDictionary: ExpressibleByDictionaryLiteral {
    /// Creates a dictionary from a literal.
    ///
    /// - Parameter elements: The pairs in their order.
    public init(dictionaryLiteral elements: (PythonValue, PythonValue)...) {
        self.init(elements.map { (key: $0, value: $1) })
    }
}

/// The elements of a Python `set` or `frozenset`, in the order in which they were read.
///
/// Two sets are equal if they have the same elements in any order.
public struct PythonSet: Sendable, RandomAccessCollection {
    /// The elements in their order.
    private let elements: [PythonValue]

    /// Creates a set.
    ///
    /// - Parameter elements: The elements. One that occurs twice counts once.
    public init(_ elements: [PythonValue] = []) {
        self.elements = elements
    }

    /// The index of the first element.
    public var startIndex: Int { 0 }

    /// The index after the last element.
    public var endIndex: Int { self.elements.count }

    /// Returns the element at an index.
    ///
    /// - Parameter position: The index.
    public subscript(position: Int) -> PythonValue { self.elements[position] }
}

extension PythonSet: Hashable {
    /// Returns whether two sets have the same elements in any order.
    ///
    /// - Parameters:
    ///   - left: A set.
    ///   - right: Another one.
    /// - Returns: Whether they are equal.
    public static func == (left: Self, right: Self) -> Bool {
        left.elements == right.elements || Set(left.elements) == Set(right.elements)
    }

    /// Adds the elements to a hash, whatever their order.
    ///
    /// - Parameter hasher: The hash.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(Set(self.elements))
    }
}

extension PythonSet: ExpressibleByArrayLiteral {
    /// Creates a set from a literal.
    ///
    /// - Parameter elements: The elements.
    public init(arrayLiteral elements: PythonValue...) {
        self.init(elements)
    }
}
