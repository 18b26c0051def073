// SPDX-License-Identifier: Apache-2.0

#if Macros
import SwiftSyntax
import SwiftSyntaxBuilder
import SwiftSyntaxMacros

/// The macro `@Locked`, which runs the body of a function while a lock is held.
///
/// ```swift
/// @Locked("stock/{shelf}", lease: .seconds(10))
/// func take(_ amount: Int, from shelf: String) async throws -> Int { BODY }
/// ```
/// becomes
/// ```swift
/// func take(_ amount: Int, from shelf: String) async throws -> Int {
///     try await self.locks.withLock("stock/\(…shelf)", lease: .seconds(10)) {
///         try await self.takeWhileLocked(amount, from: shelf, lease: $0)
///     }
/// }
///
/// private func takeWhileLocked(_ amount: Int, from shelf: String, lease: Lease) async throws -> Int { BODY }
/// ```
enum LockedMacro: WrappingMacro {
    static func expand(_ function: AttachedFunction, problems: inout Problems) -> Expansion {
        if let parameter = function.parameters.first(where: { $0.name == "lease" }) {
            problems.add(
                "'lease' is the lease of the lock here; give this parameter another name",
                at: parameter.syntax
            )
        }
        let arguments = function.arguments
        let locks = arguments.labelled("on").map { function.service($0, problems: &problems) }
        guard let text = arguments.unlabelled else {
            problems.add(
                "@Locked needs the name of the lock, such as @Locked(\"\(function.name)\")",
                at: function.attribute
            )
            return .unusable
        }
        guard let name = TemplateLiteral(text, for: function, problems: &problems) else { return .unusable }
        let settings = arguments.passedOn(["mode", "lease", "waitingAtMost", "label"])
        let moved = function.name(suffix: "WhileLocked")
        return Expansion(
            body: """
                try await \(raw: locks ?? "\(function.receiver)locks").withLock(\(raw: name.swift())\(raw: settings)) {
                    try await \(raw: function.call(moved, lastArgument: "lease: $0"))
                }
                """,
            peers: [function.moved(to: moved, lastParameter: "lease: HoldfastMacros.Lease")]
        )
    }
}
#endif
