// SPDX-License-Identifier: Apache-2.0

/// Options with an empty value, such as `--label="$UNSET"`.
///
/// To the parser `--label=` has no value, and it would take the next argument for one: the name of a lock, which would then
/// not be taken.
package enum EmptyValues {
    /// The arguments with `--option=` written as `--option` and an empty argument, up to a `--`.
    package static func separated(_ arguments: [String]) -> [String] {
        let end = arguments.firstIndex(of: "--") ?? arguments.endIndex
        let options = arguments[..<end].flatMap { argument in
            let isEmpty = argument.hasPrefix("--") && argument.firstIndex(of: "=") == argument.indices.last
            return isEmpty ? [String(argument.dropLast()), ""] : [argument]
        }
        return options + arguments[end...]
    }
}
