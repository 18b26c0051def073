// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

extension TerminalStyle {
    /// The style for stdout: plain, unless it is a capable terminal and `NO_COLOR` is not set (no-color.org).
    package static func forOutput(environment: Environment = .process) -> TerminalStyle {
        let refused = !(environment["NO_COLOR"] ?? "").isEmpty || environment["TERM"] == "dumb"
        return TerminalStyle(isStyled: isatty(STDOUT_FILENO) == 1 && !refused)
    }
}
