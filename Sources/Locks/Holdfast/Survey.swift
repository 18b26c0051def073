// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A sequence of the resources in a store that are not free, read page by page.
public struct Survey: AsyncSequence, Sendable {
    /// The state of one resource.
    public typealias Element = ResourceStatus

    let store: any LockStore
    let pattern: ResourcePattern

    /// Creates an iterator that starts at the first page.
    public func makeAsyncIterator() -> Iterator { Iterator(store: self.store, pattern: self.pattern) }

    /// Reads the resources page by page.
    public struct Iterator: AsyncIteratorProtocol {
        private let store: any LockStore
        private let pattern: ResourcePattern
        private var page: ArraySlice<ResourceStatus> = []
        private var next: Next = .first
        /// The number of keys or nodes that could not be read so far, because the store denies this user access to
        /// them.
        public private(set) var hidden = 0

        private enum Next {
            case first
            case after(SurveyPage.Cursor)
            case nothing
        }

        init(store: any LockStore, pattern: ResourcePattern) {
            self.store = store
            self.pattern = pattern
        }

        /// Returns the next resource, and reads the next page in one round trip when the current one is used up.
        ///
        /// - Returns: The state of the resource, or `nil` at the end.
        /// - Throws: ``LockError`` when the store fails; `CancellationError` when the task was cancelled.
        public mutating func next() async throws -> ResourceStatus? {
            while self.page.isEmpty {
                try Task.checkCancellation()
                let cursor: SurveyPage.Cursor?
                switch self.next {
                case .first: cursor = nil
                case .after(let last): cursor = last
                case .nothing: return nil
                }
                let page = try await self.store.survey(self.pattern, after: cursor).withoutRecordsAndStandbys
                self.page = page.resources[...]
                self.hidden += page.hidden
                self.next = page.next.map(Next.after) ?? .nothing
            }
            return self.page.popFirst()
        }
    }
}
