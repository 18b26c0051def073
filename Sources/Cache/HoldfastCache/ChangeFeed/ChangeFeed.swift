// SPDX-License-Identifier: Apache-2.0

/// Reports which tables of a database have changed, such as `LISTEN` of PostgreSQL with triggers, or Debezium.
///
/// ```swift
/// struct ProductFeed: ChangeFeed {
///     let postgres: PostgresClient
///
///     func changes() async throws -> some AsyncSequence<TableChanges, any Error> {
///         try await postgres.listen("product").map { TableChanges(table: "product", rows: [$0.payload]) }
///     }
/// }
/// ```
///
/// A ``ChangeFeedInvalidator`` follows the feed and invalidates cache entries.
public protocol ChangeFeed: Sendable {
    /// The changes, in the order of their commits.
    associatedtype Changes: AsyncSequence where Changes.Element == TableChanges

    /// Subscribes to the changes.
    ///
    /// Called again after the sequence has ended or failed.
    ///
    /// - Returns: All changes that are committed after this method has returned. If some may be missing, the sequence
    ///   contains ``TableChanges/unknown``, or it ends.
    /// - Throws: An error if the feed is not available. The invalidator tries again.
    func changes() async throws -> Changes
}
