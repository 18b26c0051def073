// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
import HoldfastSystem
import HoldfastCache
import HTTPTypes
import NIOCore

/// A codec that encodes responses for a shared tier.
///
/// The format is the length of a JSON object in four bytes, big-endian, the JSON object with status, headers and times,
/// and the unchanged body. If the length is zero, the response must not be cached.
package struct CachedResponseCodec: CacheCodec, FixedFormatCodec {
    /// The JSON object in front of the body.
    private struct Head: Codable {
        var status: Int
        var fields: [[String]]
        var received: Double
        var initialAge: Double
        var lifetime: Double?
        var staleIfError: Double
        var staleWhileRevalidate: Double
        var varyNames: [String]
        var variant: String
        var history: [StoredResponse.Hop]?
    }

    /// The error for bytes that are not an encoded response.
    private struct Malformed: Error {}

    /// The ID of this codec in the entries of a shared tier.
    package let id: UInt8 = 2

    /// Creates a codec.
    package init() {}

    package func encode(_ value: CachedResponse) throws -> [UInt8] {
        switch value.content {
        case .uncacheable: return [0, 0, 0, 0]
        case .failed(let error): throw error
        case .response(let response):
            let head = Head(
                status: response.status,
                fields: response.fields.map { [$0.name.rawName, $0.value] },
                received: response.received.timeIntervalSince1970,
                initialAge: response.initialAge,
                lifetime: response.lifetime,
                staleIfError: response.staleIfError,
                staleWhileRevalidate: response.staleWhileRevalidate,
                varyNames: response.varyNames,
                variant: response.variant,
                history: response.history.isEmpty ? nil : response.history
            )
            let json = Array(try JSONEncoder().encode(head))
            var bytes: [UInt8] = []
            bytes.reserveCapacity(4 + json.count + response.body.readableBytes)
            for shift in [24, 16, 8, 0] { bytes.append(UInt8(truncatingIfNeeded: json.count >> shift)) }
            return bytes + json + response.body.readableBytesView
        }
    }

    package func decode(_ bytes: ArraySlice<UInt8>) throws -> CachedResponse {
        guard bytes.count >= 4 else { throw Malformed() }
        let count = bytes.prefix(4).reduce(0) { $0 << 8 | Int($1) }
        guard count > 0 else { return CachedResponse(.uncacheable) }
        let rest = bytes.dropFirst(4)
        guard count <= rest.count else { throw Malformed() }
        let head = try JSONDecoder().decode(Head.self, from: Data(rest.prefix(count)))
        guard (100...999).contains(head.status) else { throw Malformed() }
        var fields = HTTPFields()
        for pair in head.fields {
            guard pair.count == 2, let name = HTTPField.Name(pair[0]) else { throw Malformed() }
            fields.append(HTTPField(name: name, value: pair[1]))
        }
        var response = StoredResponse(
            HTTPResponse(status: HTTPResponse.Status(code: head.status), headerFields: fields),
            body: ByteBuffer(bytes: rest.dropFirst(count)),
            to: [:],
            received: Date(timeIntervalSince1970: head.received)
        )
        (response.initialAge, response.lifetime) = (head.initialAge, head.lifetime)
        (response.staleIfError, response.staleWhileRevalidate) = (head.staleIfError, head.staleWhileRevalidate)
        (response.varyNames, response.variant) = (head.varyNames, head.variant)
        response.history = head.history ?? []
        guard response.history.allSatisfy({ $0.fields.allSatisfy { $0.count == 2 } }) else { throw Malformed() }
        return CachedResponse(.response(response))
    }
}
#endif
