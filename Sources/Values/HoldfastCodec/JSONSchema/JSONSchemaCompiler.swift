// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Checks a schema document, and translates it into rules that need no further look at it.
struct JSONSchemaCompiler {
    /// A part of the document with a URI of its own: the whole document, or a schema with `$id`.
    struct Resource {
        /// The URI, or an empty string for a document without `$id`.
        let base: String
        /// The entry at which the resource starts.
        let entry: Int
        /// The schemas by their `$anchor` and `$dynamicAnchor`.
        var anchors: [String: Int] = [:]
        var dynamicAnchors: [String: Int] = [:]
    }

    /// A `$ref` or `$dynamicRef` whose target is not known yet.
    struct Reference {
        let schema: Int
        /// The entry of the keyword's value.
        let entry: Int
        let isDynamic: Bool
    }

    /// The most instructions of all patterns together.
    static let maximumPatternSize = 500_000
    /// The longest chain of schemas that apply to the same value.
    static let maximumChain = 200

    let view: JSONView
    private let errors: JSONSchemaErrors
    var rules: [JSONSchemaRules] = []
    var resources: [Resource] = []
    var resourcesByURI: [String: Int] = [:]
    /// The references that are to be resolved, because all anchors have to be known before.
    var references: [Reference] = []
    /// The schemas by their entries.
    var schemas: [Int: Int] = [:]
    /// The number of instructions of all patterns.
    var patternSize = 0
    /// The values in the objects and arrays that a JSON Pointer has led through, by name or position.
    var members: [Int: [String: Int]] = [:]
    /// The entries of the schemas.
    private(set) var entries: [Int] = []
    private var depth = 0
    private var maximumDepth = 0

    /// Compiles a document.
    ///
    /// - Parameters:
    ///   - bytes: The schema as JSON.
    ///   - nesting: How many arrays and objects may be nested in each other.
    /// - Returns: The schema.
    /// - Throws: ``JSONSchemaError``.
    static func compile(_ bytes: [UInt8], nesting: Int) throws -> JSONSchemaProgram {
        let document: JSONDocument
        let rules = JSONRules(maximumDepth: nesting)
        do {
            document = try JSONDocument(bytes, rules: rules)
        } catch {
            throw JSONSchemaError(
                pointer: "",
                message: "the schema is not JSON: \(JSONCheck.fault(for: error, in: bytes))"
            )
        }
        let compiler = try document.withView { view in
            var compiler = JSONSchemaCompiler(view: view, errors: JSONSchemaErrors(bytes: bytes, rules: rules))
            compiler.resources.append(Resource(base: "", entry: 0))
            _ = try compiler.schema(at: 0, resource: 0)
            try compiler.resolveReferences()
            compiler.maximumDepth += try compiler.longestChain()
            return (rules: compiler.rules, depth: compiler.maximumDepth)
        }
        return JSONSchemaProgram(document: document, rules: compiler.rules, depth: compiler.depth, size: bytes.count)
    }

    private init(view: JSONView, errors: JSONSchemaErrors) {
        self.view = view
        self.errors = errors
    }

    /// An error about a part of the schema.
    func error(at entry: Int, _ message: String) -> JSONSchemaError {
        self.errors.error(message, at: entry, in: self.view)
    }

    /// The number of the schema at an entry, which is compiled if that has not been done.
    mutating func schema(at entry: Int, resource: Int) throws -> Int {
        if let schema = self.schemas[entry] { return schema }
        let schema = self.rules.count
        self.schemas[entry] = schema
        self.entries.append(entry)
        var rules = JSONSchemaRules()
        rules.resource = resource
        self.rules.append(rules)
        self.depth += 1
        self.maximumDepth = max(self.maximumDepth, self.depth)
        defer { self.depth -= 1 }
        switch self.view[entry].kind {
        case .yes: break
        case .no: self.rules[schema].isNever = true
        case .object:
            var keywords = try JSONSchemaKeywords(at: entry, in: self.view, errors: self.errors)
            keywords.resource = try self.identify(keywords, schema: schema, resource: resource)
            rules.resource = keywords.resource
            self.rules[schema].resource = keywords.resource
            try keywords.checkAnnotations()
            try self.compileConstants(keywords, into: &rules)
            try self.compileNumbers(keywords, into: &rules)
            try self.compileTexts(keywords, into: &rules)
            try self.compileArrays(keywords, into: &rules)
            try self.compileObjects(keywords, into: &rules)
            try self.compileBranches(keywords, into: &rules)
            for name in ["$defs", "definitions"] {
                for (_, child) in try keywords.members(name) {
                    _ = try self.schema(at: child, resource: rules.resource)
                }
            }
            if let content = keywords["contentSchema"] { _ = try self.schema(at: content, resource: rules.resource) }
            for (name, isDynamic) in [("$ref", false), ("$dynamicRef", true)] {
                guard let entry = keywords[name] else { continue }
                _ = try keywords.string(name)
                self.references.append(Reference(schema: schema, entry: entry, isDynamic: isDynamic))
                rules.parts.insert(.branches)
            }
            self.rules[schema] = rules
        default: throw self.error(at: entry, "a schema must be an object, true or false")
        }
        return schema
    }
}
