// SPDX-License-Identifier: Apache-2.0

/// The members of a JSON object, in the order in which they were added.
package struct JSONObject: Sendable, Hashable, ExpressibleByDictionaryLiteral {
    struct Member: Sendable, Hashable {
        let name: String
        var value: JSONValue
    }

    private(set) var members: [Member]

    /// Creates an object from a literal.
    ///
    /// - Parameter elements: Names and values, without duplicate names.
    package init(dictionaryLiteral elements: (String, JSONValue)...) {
        self.members = elements.map { Member(name: $0, value: $1) }
    }

    /// The value of a member.
    ///
    /// A new member is added at the end; `nil` removes a member.
    package subscript(name: String) -> JSONValue? {
        get { self.members.first { $0.name == name }?.value }
        set {
            let index = self.members.firstIndex { $0.name == name }
            switch (index, newValue) {
            case (let index?, let value?): self.members[index].value = value
            case (nil, let value?): self.members.append(Member(name: name, value: value))
            case (let index?, nil): self.members.remove(at: index)
            case (nil, nil): break
            }
        }
    }

    /// The members of one object, and then those of another.
    package static func + (first: JSONObject, second: JSONObject) -> JSONObject {
        var all = first
        all += second
        return all
    }

    /// Adds the members of another object.
    package static func += (first: inout JSONObject, second: JSONObject) {
        for member in second.members { first[member.name] = member.value }
    }
}
