// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HoldfastCache
import HoldfastCodec
import HoldfastSystem
import HoldfastViews

extension ValueCodec: ExpressibleByArgument {
    /// The codecs whose values can be made of JSON, without knowing their types.
    static var writable: [ValueCodec] {
        #if YAML
        [.json, .messagepack, .pickle, .plist, .yaml]
        #else
        [.json, .messagepack, .pickle, .plist]
        #endif
    }

    /// The names of all codecs.
    package static var allValueStrings: [String] { Self.allCases.map { "\($0)" } }

    /// Finds a codec by its name.
    package init?(argument: String) {
        guard let codec = Self.allCases.first(where: { "\($0)" == argument }) else { return nil }
        self = codec
    }

    /// Converts JSON to the bytes of this codec.
    ///
    /// - Throws: `CacheError` with code `invalidArgument` if the codec cannot hold the value as it is.
    func bytes(ofJSON json: [UInt8]) throws(CacheError) -> [UInt8] {
        var reason = "it needs the type of the value"
        do {
            switch self {
            case .json: return json
            case .messagepack: return try MessagePackCacheCodec<Bool>().encoder.encode(UntypedJSON(json))
            case .pickle:
                let codec = PickleCacheCodec<Bool>()
                let bytes = try codec.encoder.encode(UntypedJSON(json))
                _ = try codec.decoder.reader.read(bytes[...])
                return bytes
            case .plist:
                let encoder = PropertyListEncoder()
                encoder.outputFormat = .binary
                let value = try UntypedJSON(json)
                if try !PropertyListCacheCodec<Bool>.mayChange(EncodedValue(value)) {
                    return Array(try encoder.encode(value))
                }
                reason = "a property list may change -0.0, the string $null, or strings that are equal only in Unicode"
            case .yaml:
                #if YAML
                // JSON is YAML, except for escapes of surrogates, and for characters at which only YAML ends a line.
                struct Anything: Codable {}
                let breaks = ["\u{85}", "\u{2028}", "\u{2029}"].contains { json.firstRange(of: $0.utf8) != nil }
                let isRead =
                    (try? YAMLCacheCodec<[String: Anything]>().decode(
                        Array(#"{"v":{"v":"#.utf8 + json + "}}".utf8)[...]
                    )) != nil
                if isRead, !breaks { return json }
                reason = "YAML would read a name, a character or an escape of it differently"
                #endif
            case .http, .protobuf, .python: break
            }
        } catch EncodingError.invalidValue(_, let context) {
            reason = context.debugDescription
        } catch {
            reason = "\(error)"
        }
        throw CacheError(.invalidArgument, "the codec \(self) cannot hold the value: \(reason)")
    }
}
