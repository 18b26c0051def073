// SPDX-License-Identifier: Apache-2.0

/// The keys of one cache on the server.
///
/// The values are where the partner looks for them. What only Holdfast knows is at keys of its own, which begin with `hfp:`.
struct PythonKeys: Sendable {
    /// What the keys of Holdfast begin with.
    static let own = "hfp:"

    /// What the keys of all values begin with.
    let start: String

    init(_ rule: PythonKeyRule, cache: String) { self.start = rule.start(of: cache) }

    /// The key of a value.
    func value(_ key: String) -> String { self.start + key }

    /// The key of the note about the value at a key.
    func note(_ valueKey: String) -> String { "\(Self.own)n:\(valueKey)" }

    /// The key of the generations.
    var generations: String { "\(Self.own)m:\(self.start)" }

    /// The key of the generation of a tag.
    func tag(_ tag: String) -> String { "\(Self.own)t:\(self.start)\(tag)" }

    /// The key of the cache for a key on the server; `nil` for other keys.
    func key(from text: String) -> String? {
        // Compare bytes: a `Character` can start in the name of the cache and end in the key.
        let (bytes, start) = (Array(text.utf8), Array(self.start.utf8))
        guard bytes.starts(with: start), start.starts(with: Self.own.utf8) || !bytes.starts(with: Self.own.utf8) else {
            return nil
        }
        return String(validating: bytes[start.count...], as: UTF8.self)
    }

    /// A glob pattern for all values whose keys begin with a prefix.
    func glob(_ prefix: String) -> String {
        var glob = ""
        for scalar in (self.start + prefix).unicodeScalars {
            if "*?[]\\^-".unicodeScalars.contains(scalar) { glob += "\\" }
            glob.unicodeScalars.append(scalar)
        }
        return glob + "*"
    }
}
