// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The kinds of values that a schema accepts.
struct JSONTypes: OptionSet, Sendable {
    let rawValue: UInt8

    static let null = JSONTypes(rawValue: 1)
    static let boolean = JSONTypes(rawValue: 2)
    static let integer = JSONTypes(rawValue: 4)
    static let fraction = JSONTypes(rawValue: 8)
    static let string = JSONTypes(rawValue: 16)
    static let array = JSONTypes(rawValue: 32)
    static let object = JSONTypes(rawValue: 64)
    static let number: JSONTypes = [.integer, .fraction]
    static let all = JSONTypes(rawValue: 127)

    init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The kinds with a name in JSON Schema.
    init?(name: String) {
        switch name {
        case "null": self = .null
        case "boolean": self = .boolean
        case "integer": self = .integer
        case "number": self = .number
        case "string": self = .string
        case "array": self = .array
        case "object": self = .object
        default: return nil
        }
    }

    /// The kinds of a value whose digits are not looked at.
    @inline(__always)
    init(_ kind: JSONEntry.Kind) {
        switch kind {
        case .null: self = .null
        case .no, .yes: self = .boolean
        case .number: self = .number
        case .string: self = .string
        case .array: self = .array
        case .object: self = .object
        }
    }

    /// The kinds in a message, such as "a string or null".
    var words: String {
        var words: [String] = []
        if self.contains(.string) { words.append("a string") }
        if self.contains(.number) {
            words.append("a number")
        } else if self.contains(.integer) {
            words.append("an integer")
        }
        if self.contains(.boolean) { words.append("a boolean") }
        if self.contains(.array) { words.append("an array") }
        if self.contains(.object) { words.append("an object") }
        if self.contains(.null) { words.append("null") }
        guard let last = words.popLast() else { return "nothing" }
        return words.isEmpty ? last : "\(words.joined(separator: ", ")) or \(last)"
    }
}

/// What one schema object demands.
///
/// Other schemas are named by their index in ``JSONSchemaProgram/schemas``.
struct JSONSchemaRules: Sendable {
    /// The keywords that a schema has, so that a value passes by those that it has not.
    struct Parts: OptionSet, Sendable {
        let rawValue: UInt8

        static let constants = Parts(rawValue: 1)
        static let numbers = Parts(rawValue: 2)
        static let strings = Parts(rawValue: 4)
        static let arrays = Parts(rawValue: 8)
        static let objects = Parts(rawValue: 16)
        static let branches = Parts(rawValue: 32)
    }

    struct Numbers: Sendable {
        var minimum: JSONNumber?
        var maximum: JSONNumber?
        var lowerBound: JSONNumber?
        var upperBound: JSONNumber?
        var divisor: JSONNumber?
    }

    struct Strings: Sendable {
        var minimum = 0
        var maximum = Int.max
        var pattern: JSONPattern?
        var format: JSONFormat?
    }

    struct Arrays: Sendable {
        var minimum = 0
        var maximum = Int.max
        var isUnique = false
        /// The schemas of the first elements.
        var first: [Int] = []
        /// The schema of the other elements.
        var others: Int?
        var contained: Int?
        var minimumContained = 1
        var maximumContained = Int.max
        var unevaluated: Int?
    }

    struct Objects: Sendable {
        /// What is known of a name in ``names``.
        struct Property: Sendable {
            var schema: Int?
            /// The position of the property among those whose presence matters.
            var presence: Int?
        }

        /// A schema for the properties whose names match a pattern.
        struct Matching: Sendable {
            let pattern: JSONPattern
            let schema: Int
        }

        /// What an object needs if it has a property.
        struct Dependency: Sendable {
            let presence: Int
            var required: [Int] = []
            var schema: Int?
        }

        var minimum = 0
        var maximum = Int.max
        var names = JSONNameTable()
        var properties: [Property] = []
        /// The names whose presence matters, as numbers of ``names``; those that are required come first.
        var presences: [Int] = []
        var requiredCount = 0
        var matching: [Matching] = []
        var others: Int?
        var nameSchema: Int?
        var dependencies: [Dependency] = []
        var unevaluated: Int?
    }

    /// Schemas that apply to the same value.
    struct Branches: Sendable {
        var reference: Int?
        var dynamicReference: DynamicReference?
        var all: [Int] = []
        var any: [Int] = []
        var one: [Int] = []
        var not: Int?
        var condition: Int?
        var consequence: Int?
        var alternative: Int?
    }

    /// A reference to the anchor of a name in the outermost resource that has one.
    struct DynamicReference: Sendable {
        /// The schema for each resource that has the anchor.
        let schemas: [Int: Int]
        /// The schema if no resource has it that the validation has come through.
        let otherwise: Int
    }

    /// Whether the schema is `false`, which accepts nothing.
    var isNever = false
    var types = JSONTypes.all
    var parts: Parts = []
    /// The entries of the schema document that `const` or `enum` accept.
    var constants: [Int] = []
    /// The strings among them.
    var strings = JSONNameTable()
    /// The others by their hashes.
    var hashes: [Int: [Int]] = [:]
    var number = Numbers()
    var string = Strings()
    var array = Arrays()
    var object = Objects()
    var branches = Branches()
    /// The number of the schema resource, which starts at an `$id`.
    var resource = 0
}

/// A schema object that can be used without being copied.
final class JSONSchemaNode: Sendable {
    let rules: JSONSchemaRules

    init(_ rules: JSONSchemaRules) { self.rules = rules }
}

/// A schema that was checked and made ready for use.
final class JSONSchemaProgram: Sendable {
    let document: JSONDocument
    /// The schemas; the first one is that of the whole document.
    let schemas: [JSONSchemaNode]
    /// Whether the targets of dynamic references depend on the resources that the validation came through.
    let hasDynamicReferences: Bool
    /// How deeply schemas are nested, in the document and by references.
    let depth: Int
    /// The number of bytes of the schema.
    let size: Int

    init(document: JSONDocument, rules: [JSONSchemaRules], depth: Int, size: Int) {
        self.document = document
        self.schemas = rules.map(JSONSchemaNode.init)
        self.hasDynamicReferences = rules.contains {
            $0.branches.dynamicReference.map { $0.schemas.count > 1 } ?? false
        }
        self.depth = depth
        self.size = size
    }
}
