// SPDX-License-Identifier: Apache-2.0

/// Lends a plain closure to a scoped call that takes an escaping `@Sendable` one, and runs it in the caller's isolation.
///
/// Work under a lock needs a task of its own: a task stays cancelled, so the loss of a lock must not cancel the
/// caller's. Swift lets only `@Sendable` closures into a child task, even if the parent does nothing but wait for it.
/// This file is the one place that tells the compiler otherwise. There is no data race, because:
///
/// - The caller is suspended until `scope` returns, and `scope` awaits the work. Only one of the two tasks at a time
///   uses what the closure captures.
/// - The child task moves to the caller's actor before it calls the closure, so other calls of that actor are excluded.
/// - The closure and its result stay in a ``LentWork``, which the caller empties. The runtime destroys a child task
///   at any later time and on any thread, and by then the task refers to neither of them.
///
/// - Parameters:
///   - work: The closure.
///   - isolation: The actor of the caller, if any.
///   - scope: Calls the closure that it gets once and awaits it, or throws.
/// - Returns: The result of the work.
/// - Throws: The error of `scope`.
package func lend<Argument: Sendable, Result>(
    _ work: (Argument) async throws -> Result,
    isolation: isolated (any Actor)? = #isolation,
    to scope: (@escaping @Sendable (Argument) async throws -> Void) async throws -> Void
) async throws -> Result {
    try await LentWork.lend(to: scope) { argument in
        // A closure that uses the isolated parameter runs on that actor.
        _ = isolation
        return try await work(argument)
    }
}

/// A closure and its result while a child task runs it.
private final class LentWork<Argument: Sendable, Result>: @unchecked Sendable {
    /// Swift 6.2.3 crashes at `withoutActuallyEscaping` of a `nonisolated(nonsending)` closure.
    typealias Work = @concurrent (Argument) async throws -> Result

    private var work: Work?
    private var result: Result?

    private init(_ work: @escaping Work) { self.work = work }

    /// Lets a scope call the work, and returns the result of the work.
    static func lend(
        to scope: (@escaping @Sendable (Argument) async throws -> Void) async throws -> Void,
        isolation: isolated (any Actor)? = #isolation,
        work: Work
    ) async throws -> Result {
        try await withoutActuallyEscaping(work) { work in
            let lent = LentWork(work)
            defer { lent.empty() }
            try await scope { try await lent.run(with: $0, isolation: isolation) }
            guard let result = lent.result else { preconditionFailure("the scope returned without its work") }
            return result
        }
    }

    private func run(with argument: Argument, isolation: isolated (any Actor)?) async throws {
        guard let work = self.work.take() else { preconditionFailure("lent work runs once, within its scope") }
        self.result = .some(try await work(argument))
    }

    private func empty() {
        self.work = nil
        self.result = nil
    }
}

/// The result of work, on its way from the child task to the caller.
final class WorkResult<Value: Sendable>: @unchecked Sendable {
    // Sendable because the caller takes the result only after it has awaited the task. A generic `Mutex` would look up
    // its metadata at each use.

    var value: Value?

    func put(_ value: Value) { self.value = .some(value) }

    /// Removes the result of work that has returned.
    func take() -> Value {
        guard let value = self.value.take() else { preconditionFailure("the work has no result") }
        return value
    }
}
