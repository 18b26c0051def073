// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess

/// The environment of a child process.
package enum ChildEnvironment {
    /// The variables of this process as `NAME=value`, byte for byte, because they can contain other encodings than
    /// UTF-8.
    package static func inherited() -> [CText] {
        var variables: [CText] = []
        guard var next = hf_environment() else { return [] }
        while let variable = next.pointee {
            variables.append(CText(variable))
            next += 1
        }
        return variables
    }
}
