// SPDX-License-Identifier: Apache-2.0

/// Reports which tables of a database have changed, such as `PostgresChangeFeed` or a reader of Debezium.
///
/// ```swift
/// struct ProductFeed: ChangeFeed {
///     let broker: Broker
///
///     func changes() async throws -> some AsyncSequence<TableChanges, any Error> {
///         try await broker.subscribe(to: "product").map { TableChanges(table: "product", rows: [$0.key]) }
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
