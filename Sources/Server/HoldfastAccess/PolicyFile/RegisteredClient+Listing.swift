// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

extension RegisteredClient {
    /// The client in lists, without the hashes of its tokens.
    package var listing: JSONValue {
        func strings(_ elements: [some CustomStringConvertible]?) -> JSONValue {
            elements.map { .array($0.map { .string($0.description) }) } ?? .null
        }
        let rules = self.rules.map { rule in
            JSONValue.object([
                "role": .string(rule.role.rawValue), "locks": strings(rule.locks), "caches": strings(rule.caches),
                "from": strings(rule.networks),
            ])
        }
        let tokens = self.tokens.map { token in
            JSONValue.object([
                "created": .optional(token.created?.formatted(.iso8601)),
                "expires": .optional(token.expires?.formatted(.iso8601)),
            ])
        }
        return .object([
            "name": .string(self.name), "rules": .array(rules), "tokens": .array(tokens),
            "certificates": strings(self.certificates), "note": .optional(self.note),
        ])
    }
}
