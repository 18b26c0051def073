// SPDX-License-Identifier: Apache-2.0

import Fluent
import Foundation

func findProduct(_ id: UUID, on database: any Database) async throws -> ProductDTO? {
    try await Product.find(id, on: database).map { ProductDTO(id: id, name: $0.name, cents: $0.cents) }
}

func pay(for product: ProductDTO, by account: String, on database: any Database) async throws -> Receipt {
    let payment = Payment()
    payment.account = account
    payment.$product.id = product.id
    payment.cents = product.cents
    try await payment.create(on: database)
    return Receipt(payment: try payment.requireID(), cents: payment.cents)
}

/// Writes one invoice for each account that has payments without one.
func writeInvoices(until time: Date, on database: any Database) async throws {
    let open = try await Payment.query(on: database).filter(\.$invoice.$id == nil).filter(\.$paidAt < time).all()
    for (account, payments) in Dictionary(grouping: open, by: \.account) {
        let invoice = Invoice()
        invoice.account = account
        invoice.cents = payments.map(\.cents).reduce(0, +)
        invoice.until = time
        try await invoice.create(on: database)
        for payment in payments {
            payment.$invoice.id = invoice.id
            try await payment.update(on: database)
        }
    }
}
