// SPDX-License-Identifier: Apache-2.0

/// A key that no type of the program has named.
package struct AnyCodingKey: CodingKey {
    /// The key of what a class encodes for its superclass.
    package static let superclass = AnyCodingKey(stringValue: "super")

    package let stringValue: String
    package let intValue: Int?

    package init(stringValue: String) {
        self.stringValue = stringValue
        self.intValue = nil
    }

    package init(intValue: Int) {
        self.stringValue = "\(intValue)"
        self.intValue = intValue
    }

    /// The position in an array, written as `JSONEncoder` writes it.
    package init(index: Int) {
        self.stringValue = "Index \(index)"
        self.intValue = index
    }
}
