// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit

/// Stands for your database: a folder with a file for each product, which has the version and the price.
struct Database: CacheWriter {
    let folder: String

    func price(of product: String) async throws -> Int {
        say("loads the price of \(product) from the database")
        try await Task.sleep(for: .seconds(1))
        return self.row(of: product)?.price ?? 100
    }

    /// Ignores a change that is not newer, as `UPDATE … WHERE version < $1` does.
    func write(_ changes: [CacheChange<String, Int>]) async throws {
        for change in changes where change.version > self.row(of: change.key)?.version ?? 0 {
            guard case .set(let price) = change.action else { continue }
            try "\(change.version) \(price)".write(
                toFile: "\(self.folder)/\(change.key)",
                atomically: true,
                encoding: .utf8
            )
        }
    }

    private func row(of product: String) -> (version: UInt64, price: Int)? {
        let words = (try? String(contentsOfFile: "\(self.folder)/\(product)", encoding: .utf8))?.split(separator: " ")
        guard let words, words.count == 2, let version = UInt64(words[0]), let price = Int(words[1]) else { return nil }
        return (version, price)
    }
}
