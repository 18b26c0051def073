// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
import HTTPTypes
import NIOCore

extension StoredResponse {
    /// Returns a part of the response as `206 Partial Content` (RFC 9110, section 14).
    ///
    /// - Parameter range: The value of a `Range` header.
    /// - Returns: The part, or `nil` if the server has to answer: for several ranges, a range outside of the body, or a
    ///   body that the client may have decompressed.
    package func part(_ range: String) -> StoredResponse? {
        let bounds = range.dropFirst("bytes=".count).split(separator: "-", omittingEmptySubsequences: false)
        let count = self.body.readableBytes
        guard self.status == 200, !self.fields.contains(.contentEncoding), range.lowercased().hasPrefix("bytes="),
            self.fields[.acceptRanges]?.lowercased() != "none", bounds.count == 2,
            bounds.allSatisfy({ $0.isEmpty || $0.first != "+" && Int($0) != nil }),
            let first = Int(bounds[0]) ?? Int(bounds[1]).map({ max(0, count - $0) })
        else {
            return nil
        }
        let last = bounds[0].isEmpty ? count - 1 : min(Int(bounds[1]) ?? .max, count - 1)
        guard first <= last, let body = self.body.getSlice(at: self.body.readerIndex + first, length: last - first + 1)
        else {
            return nil
        }
        var part = self
        (part.status, part.body) = (206, body)
        part.fields[.contentRange] = "bytes \(first)-\(last)/\(count)"
        part.fields[.contentLength] = String(body.readableBytes)
        part.fields[.transferEncoding] = nil
        return part
    }
}
#endif
