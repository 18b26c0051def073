// SPDX-License-Identifier: Apache-2.0

import Fluent

struct CreateShop: AsyncMigration {
    func prepare(on database: any Database) async throws {
        try await database.schema(Product.schema).id()
            .field("name", .string, .required)
            .field("cents", .int, .required)
            .create()
        try await database.schema(Invoice.schema).id()
            .field("account", .string, .required)
            .field("cents", .int, .required)
            .field("until", .datetime, .required)
            .create()
        try await database.schema(Payment.schema).id()
            .field("account", .string, .required)
            .field("product_id", .uuid, .required, .references(Product.schema, "id"))
            .field("cents", .int, .required)
            .field("paid_at", .datetime, .required)
            .field("invoice_id", .uuid, .references(Invoice.schema, "id"))
            .create()
    }

    func revert(on database: any Database) async throws {
        for table in [Payment.schema, Invoice.schema, Product.schema] { try await database.schema(table).delete() }
    }
}
