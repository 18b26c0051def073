// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastRedisClient

/// The keys of one lock, which `lock.lua` describes.
///
/// The value is only three words long, because every command contains it as ``ScriptKeys``.
package struct LockKeys: ScriptKeys {
    /// The parts that the keys of all locks of a store share.
    package final class Layout: Sendable {
        let prefix: String
        let isCluster: Bool

        /// Creates a layout.
        package init(prefix: String, isCluster: Bool) { (self.prefix, self.isCluster) = (prefix, isCluster) }
    }

    private let name: String
    private let layout: Layout

    init(of resource: Resource, layout: Layout) { (self.name, self.layout) = (resource.name, layout) }

    /// The name of the lock's own key.
    var lock: String { self.layout.prefix + self.name }

    /// The name of the lock's record.
    var record: String { "hf:{\(self.layout.prefix)\(self.name)}:h" }

    /// The name of the record of the schedule that uses the lock.
    var job: String { "hf:{\(self.layout.prefix)\(self.name)\(Kind.job.rawValue)" }

    /// The keys that can be listed, by the end of their names.
    package enum Kind: String, Sendable {
        case record = "}:h"
        case job = "}:j"
    }

    /// The slot of all keys on a cluster; names and prefixes contain no braces.
    package var slot: RedisSlot { RedisSlot(of: self.lock) }

    /// Returns how many keys a script call for this lock has.
    package func count(_ encoding: KeyEncoding) -> Int {
        self.layout.isCluster ? (encoding == .importing ? 1 : 3) : 2
    }

    /// Writes the keys of a script call.
    ///
    /// They are the lock and its record, and on a cluster those that ``KeyEncoding`` describes.
    package func encode(_ encoder: inout CommandEncoder) {
        let (prefix, name) = (self.layout.prefix, self.name)
        encoder.part(prefix, then: name)
        if self.layout.isCluster, encoder.keyEncoding == .importing { return }
        encoder.part("hf:{", then: prefix, then: name, then: "}:h")
        guard self.layout.isCluster else { return }
        // The tag tells the script the key of the slot's high-water mark.
        let suffix = encoder.keyEncoding == .migrating ? "}:h" : "}:n" + self.slot.tag
        encoder.part("hf:{", then: prefix, then: name, then: suffix)
    }

    /// Returns the resource of a key of one kind, or `nil` for any other key.
    static func resource(ofRecord key: String, prefix: String, kind: Kind = .record) -> Resource? {
        // Compare bytes: a `Character` can start in the name and end in the suffix.
        let (start, end, bytes) = (Array("hf:{\(prefix)".utf8), Array(kind.rawValue.utf8), Array(key.utf8))
        guard bytes.count > start.count + end.count, bytes.starts(with: start), bytes.suffix(end.count) == end[...]
        else {
            return nil
        }
        let name = bytes[start.count..<(bytes.count - end.count)]
        return String(validating: name, as: UTF8.self).flatMap { try? Resource($0) }
    }

    /// Returns a glob pattern that matches at least the records of a resource pattern.
    static func recordGlob(_ pattern: ResourcePattern, prefix: String, kind: Kind = .record) -> String {
        var glob = "hf:{"
        for scalar in prefix.unicodeScalars {
            glob += "*?[]\\^-".unicodeScalars.contains(scalar) ? "\\\(scalar)" : "\(scalar)"
        }
        // A `?` matches one byte in Redis and one character in a resource pattern. The glob therefore matches more, and
        // the caller filters the result.
        for scalar in pattern.description.unicodeScalars {
            switch scalar {
            case "?": glob += "*"
            case "[", "]", "\\", "^", "-": glob += "\\\(scalar)"
            default: glob.unicodeScalars.append(scalar)
            }
        }
        return glob + kind.rawValue
    }
}
