// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The translation of keywords into rules, by the kind of value that they are about.
extension JSONSchemaCompiler {
    func compileConstants(_ keywords: JSONSchemaKeywords, into rules: inout JSONSchemaRules) throws {
        if let entry = keywords["type"] {
            let isList = self.view[entry].kind == .array
            rules.types = []
            for name in isList ? try keywords.names(at: entry) : [entry] {
                guard let types = JSONTypes(name: self.view.string(at: name)) else {
                    throw self.error(at: name, "\(JSONExcerpt.value(at: name, in: self.view)) is not a type")
                }
                rules.types.formUnion(types)
            }
        }
        var constants = try keywords.elements("enum")
        if let constant = keywords["const"] {
            // With both keywords, a value has to be among the one and equal to the other.
            let isListed = constants?.contains { self.view.isValue(at: $0, equalTo: constant, in: self.view) } ?? true
            constants = isListed ? [constant] : []
        }
        guard let constants else { return }
        rules.parts.insert(.constants)
        rules.constants = constants
        for constant in constants {
            if self.view[constant].kind == .string {
                _ = rules.strings.insert(self.view.content(of: self.view[constant]))
            } else {
                rules.hashes[self.view.hash(of: constant), default: []].append(constant)
            }
        }
    }

    func compileNumbers(_ keywords: JSONSchemaKeywords, into rules: inout JSONSchemaRules) throws {
        rules.number.minimum = try keywords.number("minimum")
        rules.number.maximum = try keywords.number("maximum")
        rules.number.lowerBound = try keywords.number("exclusiveMinimum")
        rules.number.upperBound = try keywords.number("exclusiveMaximum")
        rules.number.divisor = try keywords.number("multipleOf")
        if let divisor = rules.number.divisor, !divisor.isDivisor, let entry = keywords["multipleOf"] {
            throw self.error(at: entry, "the value must be above 0, with at most 19 digits")
        }
        let numbers = ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]
        if numbers.contains(where: { keywords[$0] != nil }) { rules.parts.insert(.numbers) }
    }

    mutating func compileTexts(_ keywords: JSONSchemaKeywords, into rules: inout JSONSchemaRules) throws {
        rules.string.minimum = try keywords.count("minLength") ?? 0
        rules.string.maximum = try keywords.count("maxLength") ?? .max
        rules.string.format = try keywords.string("format").flatMap(JSONFormat.init(rawValue:))
        if let pattern = try keywords.string("pattern"), let entry = keywords["pattern"] {
            rules.string.pattern = try self.pattern(pattern, at: entry)
        }
        if ["minLength", "maxLength", "format", "pattern"].contains(where: { keywords[$0] != nil }) {
            rules.parts.insert(.strings)
        }
    }

    private mutating func pattern(_ text: String, at entry: Int) throws -> JSONPattern {
        let pattern: JSONPattern
        do {
            pattern = try JSONPattern(text)
        } catch {
            throw self.error(at: entry, "the pattern cannot be used: \(error.message)")
        }
        self.patternSize += pattern.size
        guard self.patternSize <= Self.maximumPatternSize else {
            throw self.error(at: entry, "the patterns of the schema are too large together")
        }
        return pattern
    }

    /// The schema that is the value of a keyword.
    private mutating func schema(_ name: String, of keywords: JSONSchemaKeywords) throws -> Int? {
        guard let entry = keywords[name] else { return nil }
        return try self.schema(at: entry, resource: keywords.resource)
    }

    /// The schemas in the array that is the value of a keyword.
    private mutating func schemas(_ name: String, of keywords: JSONSchemaKeywords) throws -> [Int] {
        guard let entries = try keywords.elements(name), let entry = keywords[name] else { return [] }
        guard !entries.isEmpty else { throw self.error(at: entry, "the array must not be empty") }
        var schemas: [Int] = []
        for entry in entries { schemas.append(try self.schema(at: entry, resource: keywords.resource)) }
        return schemas
    }

    mutating func compileArrays(_ keywords: JSONSchemaKeywords, into rules: inout JSONSchemaRules) throws {
        rules.array.minimum = try keywords.count("minItems") ?? 0
        rules.array.maximum = try keywords.count("maxItems") ?? .max
        rules.array.isUnique = try keywords.truth("uniqueItems")
        rules.array.first = try self.schemas("prefixItems", of: keywords)
        if let items = keywords["items"], self.view[items].kind == .array {
            throw self.error(at: items, "draft 2020-12 has \"prefixItems\" for a list of schemas")
        }
        rules.array.others = try self.schema("items", of: keywords)
        rules.array.contained = try self.schema("contains", of: keywords)
        rules.array.minimumContained = try keywords.count("minContains") ?? 1
        rules.array.maximumContained = try keywords.count("maxContains") ?? .max
        rules.array.unevaluated = try self.schema("unevaluatedItems", of: keywords)
        let names = [
            "minItems", "maxItems", "uniqueItems", "prefixItems", "items", "contains", "unevaluatedItems",
        ]
        if names.contains(where: { keywords[$0] != nil }) { rules.parts.insert(.arrays) }
    }

    mutating func compileObjects(_ keywords: JSONSchemaKeywords, into rules: inout JSONSchemaRules) throws {
        var object = JSONSchemaRules.Objects()
        object.minimum = try keywords.count("minProperties") ?? 0
        object.maximum = try keywords.count("maxProperties") ?? .max
        for (name, value) in try keywords.members("properties") {
            let index = object.index(of: self.view.content(of: self.view[name]))
            object.properties[index].schema = try self.schema(at: value, resource: keywords.resource)
        }
        if let entry = keywords["required"] {
            for name in try keywords.names(at: entry) {
                _ = object.presence(of: self.view.content(of: self.view[name]))
            }
            object.requiredCount = object.presences.count
        }
        for (name, value) in try keywords.members("patternProperties") {
            let pattern = try self.pattern(self.view.string(at: name), at: name)
            let schema = try self.schema(at: value, resource: keywords.resource)
            object.matching.append(JSONSchemaRules.Objects.Matching(pattern: pattern, schema: schema))
        }
        object.others = try self.schema("additionalProperties", of: keywords)
        object.nameSchema = try self.schema("propertyNames", of: keywords)
        object.unevaluated = try self.schema("unevaluatedProperties", of: keywords)
        // "dependencies" is the name that both keywords had in former drafts; its values tell which of them is meant.
        for keyword in ["dependentRequired", "dependentSchemas", "dependencies"] {
            for (name, value) in try keywords.members(keyword) {
                let presence = object.presence(of: self.view.content(of: self.view[name]))
                var dependency = JSONSchemaRules.Objects.Dependency(presence: presence)
                if keyword == "dependentRequired" || keyword == "dependencies" && self.view[value].kind == .array {
                    dependency.required = try keywords.names(at: value).map {
                        object.presence(of: self.view.content(of: self.view[$0]))
                    }
                } else {
                    dependency.schema = try self.schema(at: value, resource: keywords.resource)
                }
                object.dependencies.append(dependency)
            }
        }
        rules.object = object
        let names = [
            "minProperties", "maxProperties", "properties", "required", "patternProperties", "additionalProperties",
            "propertyNames", "unevaluatedProperties", "dependentRequired", "dependentSchemas", "dependencies",
        ]
        if names.contains(where: { keywords[$0] != nil }) { rules.parts.insert(.objects) }
    }

    mutating func compileBranches(_ keywords: JSONSchemaKeywords, into rules: inout JSONSchemaRules) throws {
        rules.branches.all = try self.schemas("allOf", of: keywords)
        rules.branches.any = try self.schemas("anyOf", of: keywords)
        rules.branches.one = try self.schemas("oneOf", of: keywords)
        rules.branches.not = try self.schema("not", of: keywords)
        rules.branches.condition = try self.schema("if", of: keywords)
        rules.branches.consequence = try self.schema("then", of: keywords)
        rules.branches.alternative = try self.schema("else", of: keywords)
        if ["allOf", "anyOf", "oneOf", "not", "if"].contains(where: { keywords[$0] != nil }) {
            rules.parts.insert(.branches)
        }
    }
}

extension JSONSchemaRules.Objects {
    /// The number of a name in ``names``.
    fileprivate mutating func index(of name: UnsafeRawBufferPointer) -> Int {
        let index = self.names.insert(name)
        if index == self.properties.count { self.properties.append(Property()) }
        return index
    }

    /// The position of a name in ``presences``.
    fileprivate mutating func presence(of name: UnsafeRawBufferPointer) -> Int {
        let index = self.index(of: name)
        if let presence = self.properties[index].presence { return presence }
        self.presences.append(index)
        self.properties[index].presence = self.presences.count - 1
        return self.presences.count - 1
    }
}
