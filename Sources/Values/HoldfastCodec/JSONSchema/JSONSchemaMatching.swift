// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The keywords for one kind of value each.
extension JSONSchemaValidation {
    /// Whether a value is among those that `const` or `enum` list.
    mutating func isConstant(_ node: JSONSchemaNode, at index: Int) throws(Limit) -> Bool {
        if self.view[index].kind == .string {
            if node.rules.strings.index(of: self.view.content(of: self.view[index])) != nil { return true }
        } else if node.rules.constants.count <= Self.maximumChoices, self.view[index].next == index + 1 {
            // Few scalars are compared faster than a hash is made.
            try self.spend(self.work(at: index))
            let isListed = self.program.document.withView { schema in
                node.rules.constants.contains { schema.isValue(at: $0, equalTo: index, in: self.view) }
            }
            if isListed { return true }
        } else if !node.rules.hashes.isEmpty {
            try self.spend(self.work(at: index))
            if let constants = node.rules.hashes[self.view.hash(of: index)] {
                let isListed = self.program.document.withView { schema in
                    constants.contains { schema.isValue(at: $0, equalTo: index, in: self.view) }
                }
                if isListed { return true }
            }
        }
        if self.isQuiet { return false }
        let choice = self.choice(node.rules.constants)
        return self.fail(at: index) { "\($0) is not \(choice)" }
    }

    /// The most values that a message lists.
    private static var maximumChoices: Int { 5 }

    /// The values that a schema accepts, in a message.
    private func choice(_ constants: [Int]) -> String {
        let words = self.program.document.withView { schema in
            constants.prefix(Self.maximumChoices).map { constant in
                let kind = schema[constant].kind
                let isContainer = kind == .array || kind == .object
                return isContainer ? "an \(kind) of the schema" : JSONExcerpt.value(at: constant, in: schema)
            }
        }
        guard let last = words.last else { return "allowed" }
        if constants.count > words.count { return "one of \(words.joined(separator: ", ")), …" }
        return words.count == 1 ? last : "\(words.dropLast().joined(separator: ", ")) or \(last)"
    }

    /// The steps for reading a value with all that it contains.
    private func work(at index: Int) -> Int {
        var work = 0
        for entry in index..<Int(self.view[index].next) {
            work += 1
            if self.view[entry].kind == .string || self.view[entry].kind == .number {
                work += Int(self.view[entry].count) / 8
            }
        }
        return work
    }

    // MARK: - Numbers

    mutating func matchesNumber(_ node: JSONSchemaNode, at index: Int) -> Bool {
        let number = JSONNumber(self.view.content(of: self.view[index]))
        var isValid = true
        if let minimum = node.rules.number.minimum, number < minimum {
            isValid = self.fail(at: index) { "\($0) is below the minimum \(minimum)" }
        }
        if let maximum = node.rules.number.maximum, maximum < number {
            isValid = self.fail(at: index) { "\($0) is above the maximum \(maximum)" }
        }
        if let bound = node.rules.number.lowerBound, number <= bound {
            isValid = self.fail(at: index) { "\($0) is not above \(bound)" }
        }
        if let bound = node.rules.number.upperBound, bound <= number {
            isValid = self.fail(at: index) { "\($0) is not below \(bound)" }
        }
        if let divisor = node.rules.number.divisor, !number.isMultiple(of: divisor) {
            isValid = self.fail(at: index) { "\($0) is not a multiple of \(divisor)" }
        }
        return isValid
    }

    // MARK: - Strings

    mutating func matchesString(_ node: JSONSchemaNode, at index: Int) throws(Limit) -> Bool {
        let text = self.view.content(of: self.view[index])
        var isValid = true
        // A code point has one to four bytes, which often is all that has to be known.
        if text.count / 4 < node.rules.string.minimum || text.count > node.rules.string.maximum {
            try self.spend(text.count / 8)
            let count = UnicodeBytes.count(in: text)
            if count < node.rules.string.minimum {
                isValid = self.fail(at: index) {
                    "\($0) has a length of \(count), the minimum is \(node.rules.string.minimum)"
                }
            } else if count > node.rules.string.maximum {
                isValid = self.fail(at: index) {
                    "\($0) has a length of \(count), the maximum is \(node.rules.string.maximum)"
                }
            }
        }
        if let pattern = node.rules.string.pattern, isValid || !self.isQuiet {
            if try !self.isFound(pattern, in: text) {
                isValid = self.fail(at: index) { "\($0) does not match the pattern" }
            }
        }
        if self.checksFormats, let format = node.rules.string.format, isValid || !self.isQuiet {
            try self.spend(text.count)
            if !format.accepts(text) {
                isValid = self.fail(at: index) { "\($0) is not a valid \(format.rawValue)" }
            }
        }
        return isValid
    }

    private mutating func isFound(_ pattern: JSONPattern, in text: UnsafeRawBufferPointer) throws(Limit) -> Bool {
        guard let isFound = pattern.isFound(in: text, steps: &self.steps) else { throw .time }
        return isFound
    }

    // MARK: - Arrays

    mutating func matchesArray(_ node: JSONSchemaNode, at index: Int, flags: Int) throws(Limit) -> Bool {
        let count = Int(self.view[index].count)
        var isValid = self.hasCount(
            count,
            of: "elements",
            at: index,
            within: node.rules.array.minimum...node.rules.array.maximum
        )
        if !isValid, self.isQuiet { return false }
        let firstCount = node.rules.array.first.count
        if firstCount > 0 || node.rules.array.others != nil {
            var child = index + 1
            for position in 0..<count {
                let schema = position < firstCount ? node.rules.array.first[position] : node.rules.array.others
                guard let schema else { break }
                isValid = try self.matches(schema, at: child, flags: Self.noFlags) && isValid
                if !isValid, self.isQuiet { return false }
                if flags != Self.noFlags { self.flags[flags + position] = true }
                child = Int(self.view[child].next)
            }
        }
        if let schema = node.rules.array.contained {
            isValid = try self.contains(schema, of: node, at: index, flags: flags) && isValid
            if !isValid, self.isQuiet { return false }
        }
        if node.rules.array.isUnique, count > 1 {
            try self.spend(self.work(at: index))
            if let (first, second) = self.view.equalElements(of: index) {
                isValid = self.fail(at: index) { _ in "the elements \(first) and \(second) are equal" }
            }
        }
        return isValid
    }

    /// Whether the right number of elements matches the schema of `contains`.
    private mutating func contains(
        _ schema: Int,
        of node: JSONSchemaNode,
        at index: Int,
        flags: Int
    ) throws(Limit) -> Bool {
        let (minimum, maximum) = (node.rules.array.minimumContained, node.rules.array.maximumContained)
        var (found, child) = (0, index + 1)
        for position in 0..<Int(self.view[index].count) {
            if try self.mayMatch(schema, at: child, flags: Self.noFlags) {
                found += 1
                if flags != Self.noFlags {
                    self.flags[flags + position] = true
                } else if found >= minimum, maximum == .max {
                    return true
                }
            }
            child = Int(self.view[child].next)
        }
        if found < minimum {
            return self.fail(at: index) { _ in
                "the number of elements that match \"contains\" is \(found), the minimum is \(minimum)"
            }
        }
        if found > maximum {
            return self.fail(at: index) { _ in
                "the number of elements that match \"contains\" is \(found), the maximum is \(maximum)"
            }
        }
        return true
    }

    private mutating func hasCount(_ count: Int, of unit: String, at index: Int, within range: ClosedRange<Int>) -> Bool
    {
        if count < range.lowerBound {
            return self.fail(at: index) { _ in "the number of \(unit) is \(count), the minimum is \(range.lowerBound)" }
        }
        if count > range.upperBound {
            return self.fail(at: index) { _ in "the number of \(unit) is \(count), the maximum is \(range.upperBound)" }
        }
        return true
    }

    // MARK: - Objects

    mutating func matchesObject(_ node: JSONSchemaNode, at index: Int, flags: Int) throws(Limit) -> Bool {
        let count = Int(self.view[index].count)
        var isValid = self.hasCount(
            count,
            of: "properties",
            at: index,
            within: node.rules.object.minimum...node.rules.object.maximum
        )
        if !isValid, self.isQuiet { return false }

        /// Which of ``JSONSchemaRules/Objects/presences`` the object has; in flags if there are more than 64.
        var present: UInt64 = 0
        let presenceCount = node.rules.object.presences.count
        let hasManyPresences = presenceCount > UInt64.bitWidth
        let presenceFlags = hasManyPresences ? try self.pushFlags(presenceCount) : Self.noFlags
        defer { if hasManyPresences { self.flags.removeLast(presenceCount) } }

        var child = index + 1
        /// Properties often come in the order of the schema.
        var expected = 0
        for position in 0..<count {
            let name = self.view.content(of: self.view[child])
            var isEvaluated = false
            if let property = node.rules.object.names.index(of: name, expected: expected) {
                expected = property + 1
                if let presence = node.rules.object.properties[property].presence {
                    if hasManyPresences {
                        self.flags[presenceFlags + presence] = true
                    } else {
                        present |= 1 << UInt64(presence)
                    }
                }
                if let schema = node.rules.object.properties[property].schema {
                    isEvaluated = true
                    isValid = try self.matches(schema, at: child + 1, flags: Self.noFlags) && isValid
                }
            }
            for matching in node.rules.object.matching where try self.isFound(matching.pattern, in: name) {
                isEvaluated = true
                isValid = try self.matches(matching.schema, at: child + 1, flags: Self.noFlags) && isValid
            }
            if !isEvaluated, let schema = node.rules.object.others {
                isEvaluated = true
                isValid = try self.matches(schema, at: child + 1, flags: Self.noFlags) && isValid
            }
            if let schema = node.rules.object.nameSchema,
                try !self.mayMatch(schema, at: child, flags: Self.noFlags)
            {
                isValid = self.fail(at: child) { _ in "the name of the property is not allowed" }
            }
            if !isValid, self.isQuiet { return false }
            if isEvaluated, flags != Self.noFlags { self.flags[flags + position] = true }
            child = Int(self.view[child + 1].next)
        }
        try self.spend(count)

        let isPresent = { (presence: Int, flags: [Bool]) in
            hasManyPresences ? flags[presenceFlags + presence] : present >> UInt64(presence) & 1 == 1
        }
        let required = node.rules.object.requiredCount
        if hasManyPresences || present.trailingOnes < required {
            for presence in 0..<required where !isPresent(presence, self.flags) {
                isValid = self.miss(presence, of: node, at: index)
                if self.isQuiet { return false }
            }
        }
        for dependency in node.rules.object.dependencies where isPresent(dependency.presence, self.flags) {
            for presence in dependency.required where !isPresent(presence, self.flags) {
                isValid = self.miss(presence, of: node, at: index)
            }
            if let schema = dependency.schema {
                isValid = try self.matches(schema, at: index, flags: flags) && isValid
            }
            if !isValid, self.isQuiet { return false }
        }
        return isValid
    }

    private mutating func miss(_ presence: Int, of node: JSONSchemaNode, at index: Int) -> Bool {
        let object = node.rules.object
        let name = object.names.name(at: object.presences[presence])
        return self.fail(at: index) { _ in "the property \(JSONExcerpt.quoted(name)) is missing" }
    }
}

extension UInt64 {
    /// The number of bits that are set from the lowest one on.
    fileprivate var trailingOnes: Int { (~self).trailingZeroBitCount }
}
