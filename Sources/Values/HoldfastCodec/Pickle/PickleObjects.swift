// SPDX-License-Identifier: Apache-2.0

/// What a pickle can put on its stack.
enum PickleItem {
    /// A finished value without contents.
    case value(PythonValue)
    /// A container, by its index in ``PickleObjects``.
    case object(Int)
    /// A `str` of Python 2 that is UTF-8. As an argument it can stand for its bytes.
    case oldText(String)
    /// A type or function that the pickle names.
    case type(PickleType)
    /// A time zone, which is only part of other values.
    case timeZone(PythonTimeDelta)
    /// A time zone of the system's database, such as `Europe/Berlin`.
    case namedZone(String)
}

/// The containers of a pickle while it is read.
///
/// A pickle can refer to a container before it is filled, so containers are known by their index. The items of all
/// containers are in one array, where each container has one or more ranges.
struct PickleObjects {
    /// The kinds of containers.
    enum Kind: UInt8 {
        case list
        case tuple
        case dictionary
        case set
        case frozenset
        /// An instance of a type of ``PickleForm/attributes``, which becomes a dictionary.
        case attributes
        /// A `UUID` whose items are those of its attributes.
        case uuid
    }

    /// A range of items, and the one that follows in the same container.
    private struct Part {
        var start: Int32
        var count: Int32
        var next: Int32
    }

    private struct Object {
        var kind: Kind
        var isShared = false
        var count: Int32 = 0
        var firstPart: Int32 = -1
        var lastPart: Int32 = -1
    }

    private var objects: [Object] = []
    private var items: [PickleItem] = []
    private var parts: [Part] = []
    private let limit: Int

    /// Creates an empty table.
    ///
    /// - Parameter limit: The largest number of containers, and of items. It is less than 2³¹.
    init(limit: Int) {
        self.limit = min(limit, Int(Int32.max))
    }

    /// Adds an empty container.
    mutating func create(_ kind: Kind) throws(PickleError) -> Int {
        guard self.objects.count < self.limit else { throw self.excess() }
        self.objects.append(Object(kind: kind))
        return self.objects.count - 1
    }

    /// Moves the last items of the stack to the end of a container.
    mutating func move(from start: Int, of stack: inout [PickleItem], to object: Int) throws(PickleError) {
        let count = stack.count - start
        guard count > 0 else { return }
        guard count <= self.limit - self.items.count else { throw self.excess() }
        // The value could not have so many items in one container.
        guard count <= self.limit / 2 + 1 - Int(self.objects[object].count) else { throw self.excess() }
        let first = Int32(self.items.count)
        for index in start..<stack.count { self.items.append(stack[index]) }
        stack.removeLast(count)
        self.extend(object, by: Int32(count), from: first)
    }

    /// Adds the items of another container.
    mutating func append(itemsOf source: Int, to object: Int) throws(PickleError) {
        var copy = self.items(of: source)
        try self.move(from: 0, of: &copy, to: object)
    }

    private mutating func extend(_ object: Int, by count: Int32, from start: Int32) {
        self.objects[object].count += count
        let last = Int(self.objects[object].lastPart)
        if last >= 0, self.parts[last].start + self.parts[last].count == start {
            self.parts[last].count += count
            return
        }
        let part = Int32(self.parts.count)
        self.parts.append(Part(start: start, count: count, next: -1))
        if last >= 0 { self.parts[last].next = part } else { self.objects[object].firstPart = part }
        self.objects[object].lastPart = part
    }

    /// The kind of a container.
    func kind(of object: Int) -> Kind { self.objects[object].kind }

    /// Whether items for a kind of container can be added to this one.
    func accepts(_ kind: Kind, in object: Int) -> Bool {
        let actual = self.kind(of: object)
        return actual == kind || kind == .dictionary && actual == .attributes
    }

    /// The number of items of a container; a pair of a dictionary counts twice.
    func count(of object: Int) -> Int { Int(self.objects[object].count) }

    /// The items of a container.
    func items(of object: Int) -> [PickleItem] {
        var items: [PickleItem] = []
        items.reserveCapacity(self.count(of: object))
        var cursor = self.cursor(of: object)
        while let item = self.next(&cursor) { items.append(item) }
        return items
    }

    /// A position between two items of a container.
    struct Cursor {
        fileprivate var part: Int
        fileprivate var index = 0
    }

    /// The position before the first item of a container.
    func cursor(of object: Int) -> Cursor { Cursor(part: Int(self.objects[object].firstPart)) }

    /// Returns the next item, or `nil` after the last one.
    func next(_ cursor: inout Cursor) -> PickleItem? {
        guard cursor.part >= 0 else { return nil }
        let part = self.parts[cursor.part]
        let item = self.items[Int(part.start) + cursor.index]
        cursor.index += 1
        if cursor.index == part.count { cursor = Cursor(part: Int(part.next)) }
        return item
    }

    /// The item at an index, or `nil` after the end.
    func item(at index: Int, of object: Int) -> PickleItem? {
        var cursor = self.cursor(of: object)
        for _ in 0..<index { _ = self.next(&cursor) }
        return self.next(&cursor)
    }

    /// Notes that the pickle uses a container in more than one place.
    mutating func share(_ item: PickleItem) {
        if case .object(let object) = item { self.objects[object].isShared = true }
    }

    /// Whether the pickle uses a container in more than one place.
    func isShared(_ object: Int) -> Bool { self.objects[object].isShared }

    private func excess() -> PickleError {
        PickleError(.limitExceeded, message: "the pickle has more than \(self.limit) parts")
    }
}
