// SPDX-License-Identifier: Apache-2.0

/// Lends a plain closure to a child task, and runs it in the caller's isolation.
///
/// Work under a lock needs a task of its own: a task stays cancelled, so the loss of a lock must not cancel the
/// caller's. Swift lets only `@Sendable` closures into a child task, even if the parent does nothing but wait for it.
/// This file is the one place that tells the compiler otherwise. There is no data race, because:
///
/// - The caller is suspended until `scope` returns, and `scope` awaits the work. Only one of the two tasks at a time
///   uses what the closure captures.
/// - The child task moves to the caller's actor before it calls the closure, so other calls of that actor are excluded.
/// - The closure stays in a ``LentWork``, which the caller empties. The runtime destroys a child task at any later
///   time and on any thread, and by then the task refers neither to the closure nor to its result.
///
/// It is inlined, because each layer of asynchronous closures makes a lock cycle dearer by about one percent.
///
/// - Parameters:
///   - work: The closure.
///   - isolation: The actor of the caller, if any.
///   - scope: Runs the work that it gets once and awaits it, or throws.
/// - Returns: The result of the work.
/// - Throws: The error of `scope`.
@inlinable
@inline(__always)
package func lend<Result>(
    _ work: () async throws -> Result,
    isolation: isolated (any Actor)? = #isolation,
    to scope: (LentWork) async throws -> Void
) async throws -> Result {
    var result: Result?
    try await LentWork.lend(to: scope) {
        // A closure that uses the isolated parameter runs on that actor. Without a call before the work, the optimiser
        // of Swift 6.3.1 drops the change to the actor.
        isolation?.preconditionIsolated()
        result = .some(try await work())
    }
    guard let result else { preconditionFailure("the scope returned without its work") }
    return result
}

/// A closure while a child task runs it.
@usableFromInline
package final class LentWork: @unchecked Sendable {
    /// Swift 6.2.3 crashes at `withoutActuallyEscaping` of a `nonisolated(nonsending)` closure.
    @usableFromInline
    typealias Work = @concurrent () async throws -> Void

    @usableFromInline
    var work: Work?

    @inlinable
    init(_ work: @escaping Work) { self.work = work }

    /// Lets a scope run the work.
    @inlinable
    @inline(__always)
    static func lend(
        to scope: (LentWork) async throws -> Void,
        isolation: isolated (any Actor)? = #isolation,
        work: Work
    ) async throws {
        try await withoutActuallyEscaping(work) { work in
            _ = isolation
            let lent = LentWork(work)
            defer { lent.work = nil }
            try await scope(lent)
        }
    }

    /// Runs the closure in the isolation of its lender.
    @inlinable
    @inline(__always)
    package func run() async throws {
        guard let work = self.work.take() else { preconditionFailure("lent work runs once, within its scope") }
        try await work()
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
