// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The keywords of one schema object, with checks of their values.
struct JSONSchemaKeywords {
    private let view: JSONView
    private let errors: JSONSchemaErrors
    private let entry: Int
    /// The entries of the values.
    private var values: [String: Int] = [:]
    /// The resource that the schema belongs to.
    var resource = 0

    init(at entry: Int, in view: JSONView, errors: JSONSchemaErrors) throws {
        self.view = view
        self.errors = errors
        self.entry = entry
        for name in view.children(of: entry) {
            guard self.values.updateValue(name + 1, forKey: view.string(at: name)) == nil else {
                throw self.error(at: name, "the keyword stands there twice")
            }
        }
    }

    /// The entry of the value of a keyword.
    subscript(name: String) -> Int? { self.values[name] }

    private func error(at entry: Int, _ message: String) -> JSONSchemaError {
        self.errors.error(message, at: entry, in: self.view)
    }

    /// The value of a keyword, which must be of one kind.
    private func entry(_ name: String, of types: JSONTypes) throws -> Int? {
        guard let entry = self.values[name] else { return nil }
        guard types.contains(JSONTypes(self.view[entry].kind)) else {
            throw self.error(at: entry, "the value must be \(types.words)")
        }
        return entry
    }

    func string(_ name: String) throws -> String? { try self.entry(name, of: .string).map { self.view.string(at: $0) } }

    func truth(_ name: String) throws -> Bool {
        try self.entry(name, of: .boolean).map { self.view[$0].kind == .yes } ?? false
    }

    func number(_ name: String) throws -> JSONNumber? {
        try self.entry(name, of: .number).map { JSONNumber(self.view.content(of: self.view[$0])) }
    }

    /// A number of characters, elements or properties.
    func count(_ name: String) throws -> Int? {
        guard let entry = try self.entry(name, of: .number) else { return nil }
        guard let count = JSONNumber(self.view.content(of: self.view[entry])).count else {
            throw self.error(at: entry, "the value must be an integer of 0 or more")
        }
        return count
    }

    /// The entries of the elements of an array; `nil` without the keyword.
    func elements(_ name: String) throws -> [Int]? {
        try self.entry(name, of: .array).map { self.view.children(of: $0) }
    }

    /// The entries of the names and values of an object.
    func members(_ name: String) throws -> [(name: Int, value: Int)] {
        guard let entry = try self.entry(name, of: .object) else { return [] }
        var names: Set<String> = []
        return try self.view.children(of: entry).map {
            guard names.insert(self.view.string(at: $0)).inserted else {
                throw self.error(at: $0, "the name stands there twice")
            }
            return ($0, $0 + 1)
        }
    }

    /// The entries of an array that has different strings only.
    func names(at entry: Int) throws -> [Int] {
        guard self.view[entry].kind == .array else { throw self.error(at: entry, "the value must be an array") }
        var names: Set<String> = []
        return try self.view.children(of: entry).map {
            guard self.view[$0].kind == .string else { throw self.error(at: $0, "the name must be a string") }
            guard names.insert(self.view.string(at: $0)).inserted else {
                throw self.error(at: $0, "the name stands there twice")
            }
            return $0
        }
    }

    // MARK: - Keywords without an effect

    private static let annotations: KeyValuePairs<String, JSONTypes> = [
        "$comment": .string, "title": .string, "description": .string, "deprecated": .boolean, "readOnly": .boolean,
        "writeOnly": .boolean, "examples": .array, "contentEncoding": .string, "contentMediaType": .string,
    ]
    private static let draft = "https://json-schema.org/draft/2020-12/"
    private static let vocabularies = [
        "core", "applicator", "unevaluated", "validation", "meta-data", "format-annotation", "content",
    ]
    private static let formerKeywords = [
        "additionalItems": "items", "$recursiveRef": "$dynamicRef", "$recursiveAnchor": "$dynamicAnchor",
    ]

    /// Checks the values of annotations, and that the schema follows the draft and the vocabularies that are supported.
    func checkAnnotations() throws {
        for (name, types) in Self.annotations { _ = try self.entry(name, of: types) }
        for (name, successor) in Self.formerKeywords {
            guard let entry = self.values[name] else { continue }
            throw self.error(at: entry, "draft 2020-12 has \"\(successor)\" instead of this keyword")
        }
        if let draft = try self.string("$schema"), ![Self.draft + "schema", Self.draft + "schema#"].contains(draft) {
            let message = "the draft or metaschema \(JSONExcerpt.uri(draft)) is not supported, only draft 2020-12"
            throw self.error(at: self.values["$schema"] ?? self.entry, message)
        }
        for (name, value) in try self.members("$vocabulary") {
            let vocabulary = self.view.string(at: name)
            guard JSONTypes(self.view[value].kind) == .boolean else {
                throw self.error(at: value, "the value must be a boolean")
            }
            if self.view[value].kind == .yes,
                !Self.vocabularies.contains(where: { Self.draft + "vocab/" + $0 == vocabulary })
            {
                throw self.error(at: name, "the vocabulary is required and not supported")
            }
        }
    }
}
