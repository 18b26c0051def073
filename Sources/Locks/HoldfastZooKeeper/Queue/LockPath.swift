// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// The mapping between resources and the paths of their lock nodes.
///
/// The functions have no side effects. The lock on `invoices/42` is the node `root/invoices/42`, as in Curator and
/// kazoo. Text that ZooKeeper does not allow in a path, or that would have another meaning there, is percent-encoded:
/// - a percent sign; an empty part (as `%`); the parts `.` and `..`
/// - characters above U+FFFF, of the private use area, and from U+FFF0 on
/// - the last character of a part that looks like a node in a lock's queue, which would compete for the lock on its
///   parent
/// - at the top level, the first character of `zookeeper` and of the names of Holdfast's own nodes
package enum LockPath {
    /// The node below the root for data other than locks.
    package static let ownNode = ".holdfast"

    /// Returns the name of the node for data other than locks.
    ///
    /// If the nodes are accessible to one user only, each user has a separate one, because others could not add to it.
    package static func ownNode(of user: String?) -> String {
        user.map { "\(Self.ownNode)-\(Hex.text(of: FNV1a.hash($0.utf8)))" } ?? Self.ownNode
    }

    /// Returns whether a node at the top level contains data other than locks.
    static func isOwnNode(_ name: some StringProtocol) -> Bool {
        name == Self.ownNode || name.hasPrefix("\(Self.ownNode)-")
    }

    /// The maximum length of the root, which keeps the longest possible path far below the servers' limit of 1 MiB.
    private static let maximumRoot = 1024

    /// Returns the rule that a root breaks, or `nil` if it is valid.
    package static func problem(withRoot root: String) -> String? {
        guard !root.isEmpty else { return nil }
        guard root.hasPrefix("/"), root.utf8.count <= Self.maximumRoot else {
            return "the path does not begin with a slash, or is longer than \(Self.maximumRoot) bytes"
        }
        for part in Self.parts(of: root).dropFirst() {
            if part.isEmpty || part == "." || part == ".." { return "the path has an empty part, . or .." }
            if part.unicodeScalars.contains(where: Self.isForbidden) { return "the path has a forbidden character" }
        }
        return root == "/zookeeper" || root.hasPrefix("/zookeeper/") ? "/zookeeper is the server's own path" : nil
    }

    /// Returns the path of a node's child.
    package static func child(_ name: String, of parent: String) -> String {
        var path = ""
        path.reserveCapacity(parent.utf8.count + 1 + name.utf8.count)
        path += parent
        path += "/"
        path += name
        return path
    }

    /// Splits a string at its slashes.
    ///
    /// A slash also separates if a combining mark follows it, with which it would form one `Character`.
    static func parts<Text: StringProtocol>(of text: Text) -> [Text.SubSequence] {
        text.unicodeScalars.split(separator: "/", omittingEmptySubsequences: false)
            .map { text[$0.startIndex..<$0.endIndex] }
    }

    /// Returns the path of the node of a lock.
    package static func path(
        of resource: Resource,
        below root: String,
        names: ZooKeeperConfiguration.Names = .tree
    ) -> String {
        let name = resource.name
        if names == .flat, name.utf8.contains(UInt8(ascii: "/")) {
            var node = ""
            for part in Self.parts(of: name) {
                if !node.isEmpty { node += "%2F" }
                node += Self.encoded(part, isTop: node.isEmpty)
            }
            // The joined parts can look like a node in the queue of a lock on the root.
            if LockName.read(node, as: .curator) != .junk, let digit = node.utf8.last {
                node.removeLast()
                node += "%" + Hex.text(of: digit)
            }
            return Self.child(node, of: root)
        }
        // Most names do not need encoding.
        if Self.isPlain(name) { return Self.child(name, of: root) }
        var path = root
        for part in Self.parts(of: name) {
            let isTop = path.utf8.count == root.utf8.count
            path += "/"
            path += Self.encoded(part, isTop: isTop)
        }
        return path
    }

    /// Returns the resource to whose lock a node belongs, or `nil` if there is none.
    package static func resource(
        at path: String,
        below root: String,
        names form: ZooKeeperConfiguration.Names = .tree
    ) -> Resource? {
        guard path.utf8.starts(with: root.utf8) else { return nil }
        let below = path[path.utf8.index(path.startIndex, offsetBy: root.utf8.count)...]
        var names: [String] = []
        for part in Self.parts(of: below).dropFirst() {
            for piece in form == .flat ? part.split(separator: "%2F", omittingEmptySubsequences: false) : [part] {
                guard let name = piece == "%" ? "" : URLText.decoded(piece) else { return nil }
                names.append(name)
            }
        }
        guard let resource = try? Resource(names.joined(separator: "/")) else { return nil }
        // This rejects other encodings of the same name, so that each resource has only one path.
        return Self.path(of: resource, below: root, names: form) == path ? resource : nil
    }

    /// The minimum number of digits at the end of a name that looks like a node in a lock's queue.
    private static let fewestDigits = 9

    /// Returns whether a name certainly needs no encoding.
    ///
    /// Such a name has only plain characters. No part is empty, begins with a dot or a `z`, or ends like a node in a
    /// lock's queue.
    private static func isPlain(_ name: String) -> Bool {
        var isStart = true
        var digits = 0
        for byte in name.utf8 {
            switch byte {
            case UInt8(ascii: "/"):
                guard !isStart, digits < Self.fewestDigits else { return false }
                isStart = true
                digits = 0
                continue
            case UInt8(ascii: "0")...UInt8(ascii: "9"): digits += 1
            case UInt8(ascii: "z"), UInt8(ascii: "."):
                guard !isStart else { return false }
                digits = 0
            case UInt8(ascii: "a")...UInt8(ascii: "y"), UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: ":"),
                UInt8(ascii: "-"), UInt8(ascii: "_"):
                digits = 0
            default: return false
            }
            isStart = false
        }
        return !isStart && digits < Self.fewestDigits
    }

    private static func isForbidden(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case ..<0x20, 0x7F...0x9F, 0xD800...0xF8FF, 0xFFF0...: true
        default: false
        }
    }

    private static func encoded(_ part: Substring, isTop: Bool) -> String {
        switch part {
        case "": return "%"
        case ".": return "%2E"
        case "..": return "%2E%2E"
        case "zookeeper" where isTop: return "%7Aookeeper"
        case _ where isTop && Self.isOwnNode(part): return "%2E" + part.dropFirst()
        default: break
        }
        let looksLikeLock = LockName.read(String(part), as: .curator) != .junk
        let last = part.unicodeScalars.index(before: part.unicodeScalars.endIndex)
        var result = ""
        for index in part.unicodeScalars.indices {
            let scalar = part.unicodeScalars[index]
            if scalar == "%" || Self.isForbidden(scalar) || (looksLikeLock && index == last) {
                for byte in String(scalar).utf8 { result += "%" + Hex.text(of: byte) }
            } else {
                result.unicodeScalars.append(scalar)
            }
        }
        return result
    }
}
