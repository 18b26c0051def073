// SPDX-License-Identifier: Apache-2.0

#if Encryption && YAML && Protobuf && LZ4 && Snappy && Zstd
import HoldfastCache
import HoldfastCodec
import HoldfastCommands
import HoldfastCompression
import HoldfastConsole
import HoldfastCore
import HoldfastEncryption
import HoldfastOperators
import HoldfastViews
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import SwiftProtobuf
import Testing

private struct Product: Codable, Sendable, Hashable {
    var name: String
    var price: Int
    var notes: [String]
}

@Suite("Every codec, compression and encryption", .timeLimit(.minutes(15)))
struct StoredValueTests {
    private static let product = Product(name: "tea", price: 5, notes: (0..<60).map { "no ünits \($0)" })
    private static let compressions: [(any CacheCompression)?] = [
        nil, .gzip(), .zlib(), .lz4Frame, .snappy, .snappyFramed, .zstd(),
    ]

    @Test("Values come back from Redis, and `holdfast cache get` shows them")
    func roundTrips() async throws {
        let url = try await SharedServers.redis.value.url
        let keys = try KeyRing(primary: .random())
        let tier = try RedisCacheTier(RedisCacheConnection(url: url), prefix: "\(SharedServers.uniqueName()):")
        for (number, compression) in Self.compressions.enumerated() {
            for encryption in [nil, keys] {
                for (codec, exchange) in Self.codecs {
                    let name = "\(number)-\(encryption == nil)-\(codec)"
                    try await exchange(tier, name) { configuration in
                        configuration.compression = compression
                        configuration.encryption = encryption
                    }
                    let inspector = try await TierInspector(tier, namespace: name)
                        .naming(with: encryption, isExpected: true, key: "k")
                    let found = try #require(try await inspector.find("k"))
                    let envelope = try #require(found.valid)
                    #expect((envelope.form?.compression ?? 0) == compression?.id ?? 0)
                    #expect(envelope.form?.keyID == encryption?.primaryID)
                    let bytes = try StoredValueReader(namespace: name, encryption: encryption).bytes(
                        of: envelope,
                        for: found.key
                    )
                    if ["json", "messagepack", "pickle"].contains(codec) {
                        let json = try #require(StoredValueReader.json(of: bytes, codec: envelope.codec))
                        #expect(try JSONCacheCodec<Product>().decode(json.bytes[...]) == Self.product)
                    }
                }
            }
        }
    }

    private typealias Configure = (inout CacheConfiguration<String, Product>) -> Void
    private typealias Exchange = (any CacheTier, String, Configure) async throws -> Void

    private static var codecs: [(name: String, exchange: Exchange)] {
        [
            ("json", self.exchange(JSONCacheCodec())), ("messagepack", self.exchange(MessagePackCacheCodec())),
            ("pickle", self.exchange(PickleCacheCodec())), ("plist", self.exchange(PropertyListCacheCodec())),
            ("yaml", self.exchange(YAMLCacheCodec())),
        ]
    }

    /// Writes the product in one process, and reads it in another one.
    private static func exchange(_ codec: some CacheCodec<Product>) -> Exchange {
        { tier, name, configure in
            func cache(_ caches: CacheService) throws -> SharedCache<String, Product> {
                try caches.sharedCache(name, keyedBy: String.self, codec: codec, configure: configure)
            }
            try await withCacheService(tier: tier) { try await cache($0).set(Self.product, for: "k") }
            let found = try await withCacheService(tier: tier) { try await cache($0).get("k") }
            #expect(found == Self.product)
        }
    }

    @Test("A message of Protocol Buffers is not decoded as another one")
    func protobuf() throws {
        let text = Google_Protobuf_StringValue("tea")
        let bytes = try ProtobufCacheCodec<Google_Protobuf_StringValue>().encode(text)
        #expect(try ProtobufCacheCodec<Google_Protobuf_StringValue>().decode(bytes[...]) == text)
        #expect(throws: DecodingError.self) { try ProtobufCacheCodec<Google_Protobuf_BytesValue>().decode(bytes[...]) }
        #expect(throws: DecodingError.self) { try ProtobufCacheCodec<Google_Protobuf_StringValue>().decode([]) }
    }

    @Test("YAML has quotes where other readers would see a boolean, and no anchors")
    func yaml() throws {
        let codec = YAMLCacheCodec<[String]>()
        let countries = ["no", "on", "yes", "de"]
        let bytes = try codec.encode(countries)
        #expect(try codec.decode(bytes[...]) == countries)
        let text = String(decoding: bytes, as: UTF8.self)
        #expect(!text.contains("- no\n") && !text.contains("- on\n") && !text.contains("- yes\n"))
        let anchors = "a: &a [x, x]\nb: &b [*a, *a]\n"
        #expect(throws: DecodingError.self) {
            try YAMLCacheCodec<[String: [String]]>().decode(Array(anchors.utf8)[...])
        }
    }

    @Test(arguments: ["a: [&x y, *x]", "a: &x [y]\nb: *x", "&x a: [y]\nb: [*x]", "a: &x []\nb: *x", "", "# a: [y]"])
    func `YAML with an alias, or without a document, is refused`(text: String) {
        #expect(throws: DecodingError.self) { try YAMLCacheCodec<[String: [String]]>().decode(Array(text.utf8)[...]) }
    }

    @Test func `YAML whose nodes are equal or begin together has no alias`() throws {
        let text = "- - a:\n    b:\n    c: '*x'\n  - {c: '*x'}\n- [c: '', c: '']"
        let value = try YAMLCacheCodec<[[[String: String?]]]>().decode(Array(text.utf8)[...])
        #expect(value == [[["a": nil, "b": nil, "c": "*x"], ["c": "*x"]], [["c": ""], ["c": ""]]])
    }
}
#endif
