// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import Testing

@Suite("The names of tables in tags")
struct TableNameTests {
    @Test(arguments: [
        "shop.product": "product", "Shop . Product ": "product", #""shop"."Product""#: "Product",
        "`product`": "product",
        #"shop."a.b""#: "a.b", "a.b": "a.b", #""say ""hi""""#: #"say "hi""#, "main.[order items]": "order items",
        "db.shop.Ärger": "Ärger", "product": "shop.product", #"" padded""#: " padded",
        String(repeating: "x", count: 70): String(repeating: "x", count: 63),
    ])
    func `a change ends the entries of its table in any spelling`(written: String, reported: String) {
        let tags = TableTags()
        let invalidated = tags.invalidated(by: TableChanges(table: reported, rows: ["1"]))
        #expect(!invalidated.isDisjoint(with: tags.row(1, of: written)))
        #expect(!invalidated.isDisjoint(with: tags.table(written)))
        #expect(invalidated.isDisjoint(with: tags.row(2, of: written).union(tags.table("other"))))
        // The name may have dots or quotes of its own.
        #expect(invalidated.contains("table/\(reported.lowercased())/1"))
    }
}
