// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Hummingbird
import HummingbirdCore

extension Request {
    /// The value of an item in the query, in which `+` is a space, as browsers and HTTP libraries send it.
    func parameter(_ name: String) -> String? {
        guard let query = self.uri.query else { return nil }
        return URI("/?" + query.replacing("+", with: "%20")).queryParameters[Substring(name)].map(String.init)
    }
}
#endif
