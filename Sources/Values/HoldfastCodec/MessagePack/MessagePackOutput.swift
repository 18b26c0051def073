// SPDX-License-Identifier: Apache-2.0

internal import HoldfastSystem
internal import HoldfastTiers

/// What an encoder has written, and the values that it is still writing.
///
/// A value writes directly behind the key or element before it. Each value that is being encoded has a level; only the
/// innermost level can be written to. A container starts with a header of one byte, which is completed when its level
/// ends.
///
/// Nested containers and the encoders for superclasses are the exception, because their user may go on writing to the
/// outer container first. Each has an output of its own, which is inserted when nobody can write to it any more.
final class MessagePackOutput {
    /// A value that is being encoded.
    struct Level {
        enum Kind {
            case empty
            case single
            case array
            case map
        }

        /// Tells the level from later ones at the same depth.
        let id: Int
        /// Where the value starts.
        let start: Int
        /// Where the keys of the value start in the list of keys.
        let firstKey: Int
        /// Where the nested outputs of the value start in their list.
        let firstNested: Int
        var kind = Kind.empty
        /// The number of complete elements.
        var count = 0
    }

    /// A key that was written.
    struct Key {
        let order: MessagePackKeyOrder
        /// Where the key starts with its header.
        var start: Int
    }

    /// An output whose bytes belong at an offset.
    struct Nested {
        var output: MessagePackOutput
        let offset: Int
    }

    /// The position of a nested output in the value around it.
    struct Origin {
        let output: MessagePackOutput
        let level: Int
        let key: Int
        let index: Int

        var path: [any CodingKey] {
            self.output.path(to: self.level) + self.output.element(at: self.level, key: self.key, index: self.index)
        }
    }

    let options: MessagePackEncoder
    // No function keeps an access to these open while values encode themselves, so that checks of each access are not
    // needed.
    @exclusivity(unchecked) var bytes = MessagePackBytes(capacity: 512)
    @exclusivity(unchecked) private(set) var levels: [Level] = []
    @exclusivity(unchecked) private var keys: [Key] = []
    @exclusivity(unchecked) private var nested: [Nested] = []
    private var nextID = 1
    /// How many levels there are around this output.
    private var depth = 0
    private var origin: Origin?
    /// An output that is used for the next nested container.
    private var spare: MessagePackOutput?
    /// Why a container could not be created, where the function that creates it cannot throw.
    private(set) var failure: EncodingError?

    /// Whether an optional has a value that was written as nil.
    private(set) var hidesNil = false

    init(options: MessagePackEncoder) { self.options = options }

    // MARK: - Levels

    /// Starts a value.
    func begin() -> MessagePackLevel {
        let id = self.nextID
        self.nextID += 1
        self.levels.append(
            Level(id: id, start: self.bytes.count, firstKey: self.keys.count, firstNested: self.nested.count)
        )
        return MessagePackLevel(output: self, index: self.levels.count - 1, id: id)
    }

    /// Ends the innermost value and completes its header.
    func end() {
        guard let level = self.levels.last else { return }
        if self.nested.count > level.firstNested {
            self.insertNested(from: level.firstNested, firstKey: level.firstKey)
        }
        switch level.kind {
        case .single: break
        case .empty: self.bytes.write(byte: MessagePackFormat.fixedMap)  // as JSONEncoder, which writes {}
        case .array:
            self.bytes.finishHeader(at: level.start, fixed: MessagePackFormat.fixedArray, count: level.count)
        case .map:
            let count = self.arrangeEntries(from: level.firstKey)
            self.keys.removeSubrange(level.firstKey...)
            self.bytes.finishHeader(at: level.start, fixed: MessagePackFormat.fixedMap, count: count)
        }
        self.levels.removeLast()
    }

    /// Says what the innermost value is.
    func setKind(_ kind: Level.Kind) { self.levels[self.levels.count - 1].kind = kind }

    /// Makes the innermost value a container.
    func open(_ kind: Level.Kind) {
        self.setKind(kind)
        self.bytes.write(byte: 0)
    }

    /// Encodes a value with containers of its own.
    func encode(nested value: some Encodable) throws {
        try self.checkDepth(of: value)
        let start = self.bytes.count
        try value.encode(to: MessagePackValueEncoder(level: self.begin()))
        self.end()
        if self.bytes.count == start + 1, self.bytes.view[start] == MessagePackFormat.null, isPresentOptional(value) {
            self.hidesNil = true
        }
        if let failure { throw failure }
    }

    /// Notes that the value of an optional property was written.
    func notePresentValue() {
        guard self.bytes.view[self.bytes.count - 1] == MessagePackFormat.null, let key = self.keys.last,
            let header = MessagePackHeader(in: self.bytes.view, at: key.start)
        else { return }
        if key.start + header.size + header.count + 1 == self.bytes.count { self.hidesNil = true }
    }

    /// Refuses a container that would be nested too deeply.
    @inline(__always)
    func checkDepth(of value: @autoclosure () -> Any, adding more: Int = 0) throws {
        if self.depth + self.levels.count + more >= self.options.maximumDepth { throw self.depthRefusal(of: value()) }
    }

    @inline(never)
    private func depthRefusal(of value: Any) -> EncodingError {
        self.refusal(of: value, "The value is nested more than \(self.options.maximumDepth) levels deep.")
    }

    // MARK: - Elements

    /// Writes an element of the innermost level, or nothing if its value cannot be encoded.
    @inline(__always)
    func add(_ write: () throws -> Void) throws {
        if !self.nested.isEmpty { self.settleNested() }
        let (start, firstKey, depth) = (self.bytes.count, self.keys.count, self.levels.count)
        do {
            try write()
        } catch {
            self.discard(to: start, keys: firstKey, depth: depth)
            throw error
        }
        self.levels[depth - 1].count += 1
    }

    @inline(never)
    private func discard(to start: Int, keys: Int, depth: Int) {
        if let level = self.levels.dropFirst(depth).first {
            for each in self.nested[level.firstNested...] { each.output.abandon() }
            self.nested.removeSubrange(level.firstNested...)
            self.levels.removeSubrange(depth...)
        }
        self.failure = nil
        self.keys.removeSubrange(keys...)
        self.bytes.truncate(to: start)
    }

    /// Writes the key of an element.
    @inline(__always)
    func write(key: some CodingKey) {
        let start = self.bytes.count
        if self.options.usesIntegerKeys, let integer = key.intValue {
            self.bytes.write(signed: Int64(integer))
            self.keys.append(Key(order: MessagePackKeyOrder(integer: Int64(integer)), start: start))
            return
        }
        let name = key.stringValue
        self.bytes.write(text: name)
        let text = self.text(at: start, length: name.utf8.count)
        self.keys.append(Key(order: MessagePackKeyOrder(text: text), start: start))
    }

    /// The content of a string that was written.
    @inline(__always)
    private func text(at start: Int, length: Int) -> UnsafeRawBufferPointer {
        let header = length < 32 ? 1 : length <= 0xff ? 2 : length <= 0xffff ? 3 : 5
        return UnsafeRawBufferPointer(rebasing: self.bytes.view[(start + header)..<(start + header + max(0, length))])
    }

    // MARK: - Nested outputs

    /// Starts an element whose bytes may be written later than the next ones.
    ///
    /// - Parameter writeKey: Writes the key of the element, if it has one.
    /// - Returns: The level of the element; `nil` if it would be nested too deeply.
    func beginNested(_ writeKey: () -> Void) -> MessagePackLevel? {
        if !self.nested.isEmpty { self.settleNested() }
        writeKey()
        if self.depth + self.levels.count >= self.options.maximumDepth {
            self.failure = self.depthRefusal(of: Any?.none as Any)
            return nil
        }
        let output = self.spare ?? MessagePackOutput(options: self.options)
        self.spare = nil
        output.depth = self.depth + self.levels.count
        let level = self.levels.count - 1
        output.origin = Origin(output: self, level: level, key: self.keys.count - 1, index: self.levels[level].count)
        self.nested.append(Nested(output: output, offset: self.bytes.count))
        self.levels[level].count += 1
        return output.begin()
    }

    /// Writes the last nested output of the innermost level if nobody can write to it any more.
    private func settleNested() {
        let last = self.nested.count - 1
        guard let level = self.levels.last, last >= level.firstNested, self.nested[last].offset == self.bytes.count,
            isKnownUniquelyReferenced(&self.nested[last].output)
        else { return }
        let output = self.nested.removeLast().output
        self.finish(output)
        self.bytes.write(raw: output.bytes.view)
        output.bytes.truncate(to: 0)
        self.spare = output
    }

    /// Inserts the nested outputs of the innermost level at their offsets.
    private func insertNested(from firstNested: Int, firstKey: Int) {
        self.settleNested()
        let nested = self.nested[firstNested...]
        if nested.isEmpty { return }
        for each in nested { self.finish(each.output) }
        var shift = nested.reduce(0) { $0 + $1.output.bytes.count }
        var (end, key) = (self.bytes.count, self.keys.count - 1)
        self.bytes.extend(by: shift)
        for each in nested.reversed() {
            while key >= firstKey, self.keys[key].start >= each.offset {
                self.keys[key].start += shift
                key -= 1
            }
            self.bytes.move(each.offset..<end, to: each.offset + shift)
            shift -= each.output.bytes.count
            self.bytes.replace(at: each.offset + shift, with: each.output.bytes.view)
            end = each.offset
        }
        self.nested.removeSubrange(firstNested...)
    }

    /// Ends all levels of a nested output, after which nobody can write to it.
    private func finish(_ output: MessagePackOutput) {
        while !output.levels.isEmpty { output.end() }
        output.origin = nil
        if let failure = output.failure { self.failure = failure }
        output.failure = nil
        if output.hidesNil { self.hidesNil = true }
    }

    /// Sets an error for a container that cannot be created.
    func fail(_ reason: String) { self.failure = self.refusal(of: Any?.none as Any, reason) }

    /// Forgets all levels and nested outputs, which refer to this one.
    func abandon() {
        for each in self.nested { each.output.abandon() }
        (self.nested, self.levels, self.origin) = ([], [], nil)
    }

    // MARK: - Entries of maps

    /// Removes repeated keys, of which the last one counts as in JSON, and sorts the entries if that is wanted.
    ///
    /// - Returns: The number of entries.
    private func arrangeEntries(from first: Int) -> Int {
        let count = self.keys.count - first
        if count < 2 || (!self.options.sortsKeys && !self.mayRepeatKeys(from: first)) { return count }
        let isAscending = (first + 1..<self.keys.count).allSatisfy { self.isKey($0 - 1, before: $0) }
        if isAscending { return count }
        // Equal keys stay in the order in which they were written, so that the last one is the one to keep.
        let sorted = (first..<self.keys.count).sorted {
            self.isKey($0, before: $1) || (!self.isKey($1, before: $0) && $0 < $1)
        }
        var kept = zip(sorted, sorted.dropFirst()).filter { self.isKey($0, before: $1) }.map(\.0) + sorted.suffix(1)
        if !self.options.sortsKeys {
            if kept.count == count { return count }
            kept.sort()
        }
        self.rewriteEntries(kept, from: self.keys[first].start)
        return kept.count
    }

    /// Whether two keys may be equal, which is found out quickly.
    private func mayRepeatKeys(from first: Int) -> Bool {
        let keys = self.keys[first...]
        if keys.count > 16 { return Set(keys.map { self.hash(of: $0) }).count < keys.count }
        for later in keys.indices {
            for earlier in first..<later where keys[earlier].order.isLike(keys[later].order) {
                if keys[later].order.length <= 8 || self.hash(of: keys[earlier]) == self.hash(of: keys[later]) {
                    return true
                }
            }
        }
        return false
    }

    private func hash(of key: Key) -> Int {
        key.order.hash(text: self.text(at: key.start, length: key.order.length))
    }

    private func isKey(_ left: Int, before right: Int) -> Bool {
        let (left, right) = (self.keys[left], self.keys[right])
        return left.order.precedes(
            right.order,
            text: self.text(at: left.start, length: left.order.length),
            otherText: self.text(at: right.start, length: right.order.length)
        )
    }

    /// Writes the entries of the innermost map anew, in the order of these keys.
    private func rewriteEntries(_ order: [Int], from start: Int) {
        let old = Array(self.bytes.view[start...])
        self.bytes.truncate(to: start)
        old.withUnsafeBytes { old in
            for index in order {
                let end = index + 1 < self.keys.count ? self.keys[index + 1].start - start : old.count
                self.bytes.write(raw: UnsafeRawBufferPointer(rebasing: old[(self.keys[index].start - start)..<end]))
            }
        }
    }

    // MARK: - Errors

    /// An error for a value that cannot be encoded at the innermost level.
    @inline(never)
    func refusal(of value: Any, _ reason: String) -> EncodingError {
        let path = self.path(to: self.levels.count)
        return .invalidValue(value, EncodingError.Context(codingPath: path, debugDescription: reason))
    }

    /// The keys of the elements that are being written in the outermost levels.
    func path(to depth: Int) -> [any CodingKey] {
        var path = self.origin?.path ?? []
        for index in 0..<min(depth, self.levels.count) {
            let key = (index + 1 < self.levels.count ? self.levels[index + 1].firstKey : self.keys.count) - 1
            path += self.element(at: index, key: key, index: self.levels[index].count)
        }
        return path
    }

    fileprivate func element(at depth: Int, key: Int, index: Int) -> [any CodingKey] {
        let level = self.levels[depth]
        switch level.kind {
        case .array: return [AnyCodingKey(index: index)]
        case .map where key >= level.firstKey:
            let (order, start) = (self.keys[key].order, self.keys[key].start)
            if order.length < 0 { return [AnyCodingKey(intValue: Int(truncatingIfNeeded: order.integer))] }
            return [
                AnyCodingKey(stringValue: String(decoding: self.text(at: start, length: order.length), as: UTF8.self))
            ]
        default: return []
        }
    }
}
