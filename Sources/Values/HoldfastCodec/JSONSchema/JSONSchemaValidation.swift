// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// One validation of a document by a schema.
///
/// Properties and elements that a schema has evaluated are marked only where a schema around it asks for the others, with
/// `unevaluatedProperties` or `unevaluatedItems`. The flags of a value lie one after the other in ``flags``, and functions
/// get the position of the first one, or ``noFlags``.
struct JSONSchemaValidation {
    /// Why a validation was given up.
    enum Limit: Error {
        case time
        case nesting
        case loop
    }

    /// The most problems that are reported.
    private static let maximumProblems = 8
    /// How many schemas may be applied inside of each other, which bounds the stack.
    private static let maximumNesting = 1000
    /// The steps for each byte of the document and the schema, and for each level of the schema.
    private static let stepsPerByte = 16
    static let noFlags = -1

    let view: JSONView
    let program: JSONSchemaProgram
    let checksFormats: Bool
    /// The steps that are left.
    var steps: Int
    var flags: [Bool] = []
    private var nesting = 0
    /// How many of the current schemas may fail without a failure of the whole document.
    private var quiet = 0
    private var problems: [JSONValidationError.Problem] = []
    /// The resources that the current schemas belong to, if there are dynamic references.
    private var scopes: [Int] = []
    /// The targets of the current dynamic references.
    private var dynamicTargets: [(schema: Int, index: Int)] = []
    /// The last results of references, once the validation takes long enough for references to the same schema.
    private var results = ReferenceResults()
    /// The number of steps that are left when results are kept.
    private let stepsWithResults: Int

    init(of view: JSONView, by program: JSONSchemaProgram, checksFormats: Bool) {
        self.view = view
        self.program = program
        self.checksFormats = checksFormats
        self.steps = Self.stepsPerByte * (view.bytes.count + program.size) * program.depth
        self.stepsWithResults = self.steps - 4 * (view.entries.count + program.schemas.count)
    }

    /// Validates the document, and returns its first problems.
    mutating func run() -> [JSONValidationError.Problem] {
        do {
            if try self.matches(0, at: 0, flags: Self.noFlags) { return [] }
            if self.problems.isEmpty { _ = self.fail(at: 0) { _ in "the value does not match the schema" } }
        } catch {
            let message =
                switch error {
                case .time: "the validation was given up, because it takes too long for the size of the document"
                case .nesting: "the validation was given up, because too many schemas apply inside of each other"
                case .loop: "the schema refers to itself for the same value, which never ends"
                }
            self.problems = [JSONValidationError.Problem(pointer: "", message: message)]
        }
        var known: Set<JSONValidationError.Problem> = []
        return self.problems.filter { known.insert($0).inserted }
    }

    // MARK: - Problems

    /// Whether further problems are of no interest, so that the first one ends the validation of a value.
    var isQuiet: Bool { self.quiet > 0 || self.problems.count >= Self.maximumProblems }

    /// Reports a problem, if it is one of the whole document.
    ///
    /// - Parameters:
    ///   - index: The value that is wrong.
    ///   - message: Returns the message for a short form of the value.
    /// - Returns: `false`.
    @inline(never)
    mutating func fail(at index: Int, _ message: (_ value: String) -> String) -> Bool {
        if !self.isQuiet {
            let message = message(JSONExcerpt.value(at: index, in: self.view))
            let pointer = JSONExcerpt.pointer(self.view.pointer(to: index))
            self.problems.append(JSONValidationError.Problem(pointer: pointer, message: message))
        }
        return false
    }

    /// Takes steps for work that depends on the length of a value.
    @inline(__always)
    mutating func spend(_ steps: Int) throws(Limit) {
        self.steps -= steps
        if self.steps < 0 { throw .time }
    }

    // MARK: - Schemas

    /// Whether a value matches a schema.
    mutating func matches(_ schema: Int, at index: Int, flags: Int) throws(Limit) -> Bool {
        try self.spend(1)
        let node = self.program.schemas[schema]
        let entry = self.view[index]
        if node.rules.types != .all || node.rules.isNever {
            guard self.hasType(node, at: index, entry: entry) else { return false }
        }
        if node.rules.parts.isEmpty { return true }

        guard self.nesting < Self.maximumNesting else { throw .nesting }
        self.nesting += 1
        defer { self.nesting -= 1 }
        if self.program.hasDynamicReferences { self.scopes.append(node.rules.resource) }
        defer { if self.program.hasDynamicReferences { self.scopes.removeLast() } }

        switch entry.kind {
        case .array:
            guard let unevaluated = node.rules.array.unevaluated else { break }
            return try self.matchesAll(node, at: index, flags: flags, unevaluated: unevaluated)
        case .object:
            guard let unevaluated = node.rules.object.unevaluated else { break }
            return try self.matchesAll(node, at: index, flags: flags, unevaluated: unevaluated)
        default: return try self.matchesParts(node, at: index, flags: Self.noFlags)
        }
        return try self.matchesParts(node, at: index, flags: flags)
    }

    private mutating func hasType(_ node: JSONSchemaNode, at index: Int, entry: JSONEntry) -> Bool {
        if node.rules.isNever { return self.fail(at: index) { _ in "the value is not allowed here" } }
        let accepted = node.rules.types.intersection(JSONTypes(entry.kind))
        if !accepted.isEmpty {
            guard accepted == .integer else { return true }
            let digits = self.view.content(of: entry)
            if digits.allSatisfy({ $0 <= 0x39 && $0 != 0x2e }) || JSONNumber(digits).isInteger { return true }
        }
        return self.fail(at: index) { "\($0) is not \(node.rules.types.words)" }
    }

    /// Whether a value matches the keywords that its kind and the schema have.
    private mutating func matchesParts(_ node: JSONSchemaNode, at index: Int, flags: Int) throws(Limit) -> Bool {
        var isValid = true
        let parts = node.rules.parts
        if parts.contains(.constants) {
            isValid = try self.isConstant(node, at: index)
            if !isValid, self.isQuiet { return false }
        }
        switch self.view[index].kind {
        case .number where parts.contains(.numbers): isValid = self.matchesNumber(node, at: index) && isValid
        case .string where parts.contains(.strings): isValid = try self.matchesString(node, at: index) && isValid
        case .array where parts.contains(.arrays):
            isValid = try self.matchesArray(node, at: index, flags: flags) && isValid
        case .object where parts.contains(.objects):
            isValid = try self.matchesObject(node, at: index, flags: flags) && isValid
        default: break
        }
        guard parts.contains(.branches), isValid || !self.isQuiet else { return isValid }
        return try self.matchesBranches(node, at: index, flags: flags) && isValid
    }

    /// Like ``matchesParts(_:at:flags:)``, and then applies a schema to the children that no other one has evaluated.
    private mutating func matchesAll(
        _ node: JSONSchemaNode,
        at index: Int,
        flags: Int,
        unevaluated: Int
    ) throws(Limit) -> Bool {
        let count = Int(self.view[index].count)
        let own = try self.pushFlags(count)
        defer { self.flags.removeLast(count) }
        guard try self.matchesParts(node, at: index, flags: own) else { return false }
        var isValid = true
        var child = index + 1
        let isObject = self.view[index].kind == .object
        for position in 0..<count {
            let value = isObject ? child + 1 : child
            if !self.flags[own + position] {
                isValid = try self.matches(unevaluated, at: value, flags: Self.noFlags) && isValid
                if !isValid, self.isQuiet { return false }
            }
            child = Int(self.view[value].next)
            if flags != Self.noFlags { self.flags[flags + position] = true }
        }
        return isValid
    }

    /// Makes room for the flags of a value's children, and returns the position of the first one.
    mutating func pushFlags(_ count: Int) throws(Limit) -> Int {
        try self.spend(count / 8)
        self.flags.append(contentsOf: repeatElement(false, count: count))
        return self.flags.count - count
    }

    // MARK: - Schemas for the same value

    /// Whether a value matches a schema that it need not match.
    ///
    /// Only a schema that matches leaves flags.
    mutating func mayMatch(_ schema: Int, at index: Int, flags: Int) throws(Limit) -> Bool {
        self.quiet += 1
        defer { self.quiet -= 1 }
        guard flags != Self.noFlags else { return try self.matches(schema, at: index, flags: flags) }
        let count = Int(self.view[index].count)
        let own = try self.pushFlags(count)
        defer { self.flags.removeLast(count) }
        guard try self.matches(schema, at: index, flags: own) else { return false }
        try self.spend(count / 8)
        for position in 0..<count where self.flags[own + position] { self.flags[flags + position] = true }
        return true
    }

    private mutating func matchesBranches(_ node: JSONSchemaNode, at index: Int, flags: Int) throws(Limit) -> Bool {
        var isValid = true
        if let reference = node.rules.branches.reference {
            isValid = try self.matchesReference(reference, at: index, flags: flags)
        }
        if let reference = node.rules.branches.dynamicReference, isValid || !self.isQuiet {
            isValid = try self.matchesReference(reference, at: index, flags: flags) && isValid
        }
        for schema in node.rules.branches.all where isValid || !self.isQuiet {
            isValid = try self.matches(schema, at: index, flags: flags) && isValid
        }
        if !node.rules.branches.any.isEmpty, isValid || !self.isQuiet {
            isValid = try self.matchesAny(of: node.rules.branches.any, at: index, flags: flags) && isValid
        }
        if !node.rules.branches.one.isEmpty, isValid || !self.isQuiet {
            isValid = try self.matchesOne(of: node.rules.branches.one, at: index, flags: flags) && isValid
        }
        if let schema = node.rules.branches.not, isValid || !self.isQuiet,
            try self.mayMatch(schema, at: index, flags: Self.noFlags)
        {
            isValid = self.fail(at: index) { "\($0) matches a schema that it must not match" }
        }
        if let condition = node.rules.branches.condition, isValid || !self.isQuiet {
            let isMet = try self.mayMatch(condition, at: index, flags: flags)
            if let schema = isMet ? node.rules.branches.consequence : node.rules.branches.alternative {
                isValid = try self.matches(schema, at: index, flags: flags) && isValid
            }
        }
        return isValid
    }

    private mutating func matchesReference(_ schema: Int, at index: Int, flags: Int) throws(Limit) -> Bool {
        guard self.steps < self.stepsWithResults, flags == Self.noFlags, !self.program.hasDynamicReferences else {
            return try self.matches(schema, at: index, flags: flags)
        }
        // A failure is only known to be one; its problems have to be found again.
        if let isValid = self.results.result(of: schema, at: index), isValid || self.isQuiet { return isValid }
        let isValid = try self.matches(schema, at: index, flags: flags)
        self.results.keep(isValid, of: schema, at: index)
        return isValid
    }

    private mutating func matchesReference(
        _ reference: JSONSchemaRules.DynamicReference,
        at index: Int,
        flags: Int
    ) throws(Limit) -> Bool {
        guard self.program.hasDynamicReferences else {
            return try self.matchesReference(reference.otherwise, at: index, flags: flags)
        }
        try self.spend(self.scopes.count / 8)
        let target = self.scopes.lazy.compactMap { reference.schemas[$0] }.first ?? reference.otherwise
        // The outermost resource stays the same further in, so that the same target would be found for ever.
        for active in self.dynamicTargets.reversed() {
            guard active.index == index else { break }
            if active.schema == target { throw .loop }
        }
        self.dynamicTargets.append((target, index))
        defer { self.dynamicTargets.removeLast() }
        return try self.matches(target, at: index, flags: flags)
    }

    private mutating func matchesAny(of schemas: [Int], at index: Int, flags: Int) throws(Limit) -> Bool {
        var isFound = false
        for schema in schemas where try self.mayMatch(schema, at: index, flags: flags) {
            isFound = true
            // All that match leave flags.
            if flags == Self.noFlags { break }
        }
        if isFound { return true }
        return try self.explain(schemas, at: index)
    }

    private mutating func matchesOne(of schemas: [Int], at index: Int, flags: Int) throws(Limit) -> Bool {
        var count = 0
        for schema in schemas where try self.mayMatch(schema, at: index, flags: flags) {
            count += 1
            if count > 1 { break }
        }
        if count == 1 { return true }
        if count == 0 { return try self.explain(schemas, at: index) }
        return self.fail(at: index) { "\($0) matches several of the schemas of which it must match one" }
    }

    /// Reports that a value matches none of several schemas.
    ///
    /// If only one of them is for values of this kind, its problems are reported.
    ///
    /// - Returns: `false`.
    private mutating func explain(_ schemas: [Int], at index: Int) throws(Limit) -> Bool {
        guard !self.isQuiet else { return false }
        let type = JSONTypes(self.view[index].kind)
        let candidates = schemas.filter { !self.types(of: $0).isDisjoint(with: type) }
        if candidates.count == 1 {
            let count = self.problems.count
            let isValid = try self.matches(candidates[0], at: index, flags: Self.noFlags)
            if !isValid, self.problems.count > count { return false }
        }
        return self.fail(at: index) { "\($0) matches none of the \(schemas.count) allowed schemas" }
    }

    /// The kinds of values that a schema accepts, seen through references.
    private func types(of schema: Int) -> JSONTypes {
        var types = JSONTypes.all
        var next: Int? = schema
        while let schema = next {
            let rules = self.program.schemas[schema].rules
            if rules.isNever { return [] }
            types.formIntersection(rules.types)
            next = rules.branches.reference
        }
        return types
    }
}

/// Whether values match the schemas that references lead to, as far as that is still known.
///
/// Where several references lead to one schema, and that one has several references again, the number of ways to a schema
/// grows exponentially with their length. With the results, each way but the first ends at once.
private struct ReferenceResults {
    private static let count = 1024
    /// A schema, a value and the result, in a slot that depends on the schema and the value.
    private var results: [UInt64] = []

    private func key(of schema: Int, at index: Int) -> UInt64 {
        UInt64(truncatingIfNeeded: schema + 1) << 33 | UInt64(truncatingIfNeeded: index) << 1
    }

    private func slot(of key: UInt64) -> Int {
        Int(truncatingIfNeeded: (key &* 0x9e37_79b9_7f4a_7c15) >> 32) & (Self.count - 1)
    }

    func result(of schema: Int, at index: Int) -> Bool? {
        guard !self.results.isEmpty else { return nil }
        let key = self.key(of: schema, at: index)
        let result = self.results[self.slot(of: key)]
        return result & ~1 == key ? result & 1 == 1 : nil
    }

    mutating func keep(_ result: Bool, of schema: Int, at index: Int) {
        if self.results.isEmpty { self.results = [UInt64](repeating: 0, count: Self.count) }
        let key = self.key(of: schema, at: index)
        self.results[self.slot(of: key)] = result ? key | 1 : key
    }
}
