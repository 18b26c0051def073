// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Environment variables, which tests can replace.
package struct Environment: Sendable {
    private let lookup: @Sendable (String) -> String?

    /// Creates an environment from variables.
    package init(_ variables: [String: String]) { self.lookup = { variables[$0] } }

    private init(lookup: @escaping @Sendable (String) -> String?) { self.lookup = lookup }

    /// The environment of this process.
    package static let process = Environment { name in
        getenv(name).map { String(cString: $0) }
    }

    /// The value of a variable, or `nil` if it is not set.
    package subscript(name: String) -> String? { self.lookup(name) }
}
