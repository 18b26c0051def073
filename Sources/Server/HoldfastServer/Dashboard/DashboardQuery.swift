// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCore
import HoldfastViews
import Hummingbird

/// What a viewer wants to see; the query of a request.
struct DashboardQuery: Sendable, Hashable {
    /// The largest number of rows in an answer.
    static let maximumRows = 500

    var list = LockList.holders
    var order = LockList.Order.name
    var filter = ""
    /// What the names of the locks in the rows and groups begin with.
    var prefix = ""
    var limit = 100
    var lock: Resource?

    /// Reads the query of a request.
    ///
    /// - Throws: `HTTPError` with status 400 and the name of the item that is wrong.
    init(_ request: Request) throws {
        if let text = request.parameter("list") { self.list = try Self.choice(text, of: "list") }
        self.order = self.list.usualOrder
        if let text = request.parameter("order") { self.order = try Self.choice(text, of: "order") }
        if let text = request.parameter("filter") { self.filter = text }
        if let text = request.parameter("prefix") { self.prefix = text }
        if let text = request.parameter("limit") {
            guard let limit = Int(text), (1...Self.maximumRows).contains(limit) else {
                throw HTTPError(.badRequest, message: "limit must be a number from 1 to \(Self.maximumRows)")
            }
            self.limit = limit
        }
        if let text = request.parameter("lock") {
            do { self.lock = try Resource(text) } catch {
                throw HTTPError(.badRequest, message: "lock must be the name of a lock")
            }
        }
    }

    private static func choice<Choice: RawRepresentable<String> & CaseIterable>(
        _ text: String,
        of name: String
    ) throws -> Choice {
        guard let choice = Choice(rawValue: text) else {
            let choices = Choice.allCases.map(\.rawValue).joined(separator: ", ")
            throw HTTPError(.badRequest, message: "\(name) must be one of \(choices)")
        }
        return choice
    }
}
#endif
