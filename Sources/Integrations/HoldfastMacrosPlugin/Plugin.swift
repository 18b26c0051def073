// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftCompilerPlugin
import SwiftSyntaxMacros

@main
struct Plugin: CompilerPlugin {
    let providingMacros: [any Macro.Type] = [LockedMacro.self, CachedMacro.self]
}
#else
/// A placeholder, because swift-syntax is not compiled without the trait `Macros`.
@main
enum Plugin {
    static func main() {}
}
#endif
