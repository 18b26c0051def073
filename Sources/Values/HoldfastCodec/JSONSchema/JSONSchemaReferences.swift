// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Identifiers and references.
extension JSONSchemaCompiler {
    /// Registers the identifiers of a schema.
    ///
    /// - Returns: The resource that the schema belongs to, which is a new one if it has an `$id`.
    mutating func identify(_ keywords: JSONSchemaKeywords, schema: Int, resource: Int) throws -> Int {
        var resource = resource
        if let identifier = try keywords.string("$id"), let entry = keywords["$id"] {
            let parts = Self.split(identifier)
            guard parts.fragment.isEmpty, !parts.document.isEmpty else {
                throw self.error(at: entry, "the value must be a URI without a fragment")
            }
            let base = Self.resolve(parts.document, against: self.resources[resource].base)
            resource = self.resources.count
            guard self.resourcesByURI.updateValue(resource, forKey: base) == nil else {
                throw self.error(at: entry, "two schemas have the same URI")
            }
            self.resources.append(Resource(base: base, entry: self.entries[schema]))
        }
        for name in ["$anchor", "$dynamicAnchor"] {
            guard let anchor = try keywords.string(name), let entry = keywords[name] else { continue }
            let isName = anchor.utf8.allSatisfy { PatternCharacters.isWord($0) || $0 == 0x2d || $0 == 0x2e }
            guard isName, let first = anchor.utf8.first, first > 0x39 else {
                throw self.error(at: entry, "the value must be a name of letters, digits, \"-\", \"_\" and \".\"")
            }
            let former = self.resources[resource].anchors.updateValue(schema, forKey: anchor)
            guard former == nil || former == schema else { throw self.error(at: entry, "two schemas have this anchor") }
            if name == "$dynamicAnchor" { self.resources[resource].dynamicAnchors[anchor] = schema }
        }
        return resource
    }

    /// Finds the targets of all references, also of those in schemas that only a reference leads to.
    mutating func resolveReferences() throws {
        var dynamic: [(reference: Reference, target: Int, anchor: String)] = []
        while let reference = self.references.popLast() {
            let text = self.view.string(at: reference.entry)
            let parts = Self.split(text)
            let own = self.rules[reference.schema].resource
            var resource: Int? = own
            if !parts.document.isEmpty {
                let target = Self.resolve(parts.document, against: self.resources[own].base)
                resource = self.resourcesByURI[target]
            }
            guard let resource else {
                let message = "\(JSONExcerpt.uri(text)) leads to another document, which is not supported"
                throw self.error(at: reference.entry, message)
            }
            guard let fragment = Self.decoded(parts.fragment),
                let target = try self.target(of: fragment, in: resource)
            else {
                throw self.error(at: reference.entry, "\(JSONExcerpt.uri(text)) leads to nothing")
            }
            if !reference.isDynamic {
                self.rules[reference.schema].branches.reference = target
            } else if self.resources[resource].dynamicAnchors[fragment] == target {
                dynamic.append((reference, target, fragment))
            } else {
                self.rules[reference.schema].branches.dynamicReference =
                    JSONSchemaRules.DynamicReference(schemas: [:], otherwise: target)
            }
        }
        for (reference, target, anchor) in dynamic {
            var schemas: [Int: Int] = [:]
            for (index, resource) in self.resources.enumerated() { schemas[index] = resource.dynamicAnchors[anchor] }
            self.rules[reference.schema].branches.dynamicReference =
                JSONSchemaRules.DynamicReference(schemas: schemas, otherwise: target)
        }
    }

    /// The schema that a fragment names: the whole resource, an anchor, or a JSON Pointer.
    private mutating func target(of fragment: String, in resource: Int) throws -> Int? {
        guard fragment.isEmpty || fragment.hasPrefix("/") else { return self.resources[resource].anchors[fragment] }
        var (entry, resource) = (self.resources[resource].entry, resource)
        for token in fragment.split(separator: "/", omittingEmptySubsequences: false).dropFirst() {
            guard let child = self.member(Self.unescaped(token), of: entry) else { return nil }
            entry = child
            if let schema = self.schemas[entry] { resource = self.rules[schema].resource }
        }
        return try self.schema(at: entry, resource: resource)
    }

    /// The entry of the value with a name in an object, or with a position in an array.
    private mutating func member(_ name: String, of entry: Int) -> Int? {
        if let members = self.members[entry] { return members[name] }
        let isObject = self.view[entry].kind == .object
        var members: [String: Int] = [:]
        for (position, child) in self.view.children(of: entry).enumerated() {
            members[isObject ? self.view.string(at: child) : "\(position)"] = isObject ? child + 1 : child
        }
        self.members[entry] = members
        return members[name]
    }

    // MARK: - Loops

    /// The length of the longest chain of schemas that apply to the same value.
    ///
    /// - Throws: ``JSONSchemaError`` if a schema comes back to itself, which would never end.
    func longestChain() throws -> Int {
        /// The length of the chain from each schema on; 0 for those not visited, -1 for those on the current chain.
        var lengths = [Int](repeating: 0, count: self.rules.count)
        var chain: [(schema: Int, following: [Int])] = []
        for start in self.rules.indices where lengths[start] == 0 {
            lengths[start] = -1
            chain.append((start, self.following(start)))
            while let last = chain.last {
                if let next = last.following.last {
                    chain[chain.count - 1].following.removeLast()
                    guard lengths[next] >= 0 else {
                        throw self.error(
                            at: self.entries[last.schema],
                            "the schema refers to itself for the same value, which never ends"
                        )
                    }
                    if lengths[next] == 0 {
                        lengths[next] = -1
                        chain.append((next, self.following(next)))
                    }
                } else {
                    let length = 1 + (self.following(last.schema).map { lengths[$0] }.max() ?? 0)
                    guard length <= Self.maximumChain else {
                        let message = "more than \(Self.maximumChain) schemas refer to each other for the same value"
                        throw self.error(at: self.entries[last.schema], message)
                    }
                    lengths[last.schema] = length
                    chain.removeLast()
                }
            }
        }
        return lengths.max() ?? 0
    }

    /// The schemas that apply to the same value as another one.
    private func following(_ schema: Int) -> [Int] {
        let branches = self.rules[schema].branches
        var following = branches.all + branches.any + branches.one
        following += [branches.reference, branches.not, branches.condition].compactMap { $0 }
        if branches.condition != nil {
            following += [branches.consequence, branches.alternative].compactMap { $0 }
        }
        following += self.rules[schema].object.dependencies.compactMap(\.schema)
        // With several possible targets, the validation finds out whether it comes back.
        if let reference = branches.dynamicReference, reference.schemas.count <= 1 {
            following.append(reference.otherwise)
        }
        return following
    }

    // MARK: - URIs

    private static func split(_ reference: String) -> (document: String, fragment: String) {
        let parts = reference.split(separator: "#", maxSplits: 1, omittingEmptySubsequences: false)
        return (parts.first.map(String.init) ?? "", parts.count > 1 ? String(parts[1]) : "")
    }

    private static func resolve(_ reference: String, against base: String) -> String {
        guard let base = URL(string: base), let url = URL(string: reference, relativeTo: base) else { return reference }
        return url.absoluteString
    }

    /// A fragment without its percent-encoding; `nil` if that is not valid.
    private static func decoded(_ fragment: String) -> String? {
        guard fragment.utf8.contains(UInt8(ascii: "%")) else { return fragment }
        // A name can contain U+0000, which `URLText` refuses.
        let parts = fragment.replacing("\0", with: "%00").split(separator: "%00", omittingEmptySubsequences: false)
        let decoded = parts.compactMap { URLText.decoded($0) }
        return decoded.count == parts.count ? decoded.joined(separator: "\0") : nil
    }

    /// The name that a part of a JSON Pointer stands for.
    private static func unescaped(_ token: Substring) -> String {
        guard token.utf8.contains(0x7e) else { return String(token) }
        return String(token.replacing("~1", with: "/").replacing("~0", with: "~"))
    }
}
