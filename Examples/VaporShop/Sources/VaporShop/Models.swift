// SPDX-License-Identifier: Apache-2.0

import Fluent
import Vapor

// Fluent's property wrappers are mutable, so its models cannot be checked for `Sendable`.
// This file does not import HoldfastVapor, whose type `Timestamp` would hide Fluent's `@Timestamp`.

final class Product: Model, @unchecked Sendable {
    static let schema = "products"

    @ID var id: UUID?
    @Field(key: "name") var name: String
    @Field(key: "cents") var cents: Int
}

final class Payment: Model, @unchecked Sendable {
    static let schema = "payments"

    @ID var id: UUID?
    @Field(key: "account") var account: String
    @Parent(key: "product_id") var product: Product
    @Field(key: "cents") var cents: Int
    @Timestamp(key: "paid_at", on: .create) var paidAt: Date?
    @OptionalParent(key: "invoice_id") var invoice: Invoice?
}

final class Invoice: Model, @unchecked Sendable {
    static let schema = "invoices"

    @ID var id: UUID?
    @Field(key: "account") var account: String
    @Field(key: "cents") var cents: Int
    @Field(key: "until") var until: Date
}

/// What the cache keeps of a product: a model is a mutable object, which all requests would share.
struct ProductDTO: Content {
    let id: UUID
    let name: String
    let cents: Int
}

struct Receipt: Content, Equatable {
    let payment: UUID
    let cents: Int
}
