// SPDX-License-Identifier: Apache-2.0

/// The changes in one namespace while the primary tier is down.
///
/// Its size is limited: too many changes, or one with a name that is too long to record, stand for the whole namespace.
struct OutageLog: Sendable, Hashable {
    /// A changed key, tag or prefix.
    ///
    /// Strings are compared by bytes, as servers do.
    private struct Item: Sendable, Hashable {
        let kind: UInt8
        let text: [UInt8]
    }

    /// The maximum number of changes.
    static let most = CacheLimits.maximumPendingScopes

    private static let (key, tag, prefix, everything) = (
        UInt8(ascii: "k"), UInt8(ascii: "t"), UInt8(ascii: "p"), UInt8(ascii: "a")
    )

    private var items: Set<Item> = []
    /// Whether the whole namespace has changed.
    private(set) var isEverything = false

    /// Creates an empty log.
    init() {}

    /// Creates a log of changed keys.
    init(keys: some Sequence<String>) { for key in keys { self.add(Item(kind: Self.key, text: Array(key.utf8))) } }

    /// Creates a log of an invalidation.
    init(_ scope: InvalidationScope) {
        switch scope {
        case .all: self.addEverything()
        case .tag(let tag): self.add(Item(kind: Self.tag, text: Array(tag.utf8)))
        case .prefix(let prefix): self.add(Item(kind: Self.prefix, text: Array(prefix.utf8)))
        }
    }

    /// Whether the log is empty.
    var isEmpty: Bool { self.items.isEmpty && !self.isEverything }

    /// The changed keys.
    var keys: [String] { self.names(Self.key) }

    /// The invalidations.
    var scopes: [InvalidationScope] {
        if self.isEverything { return [.all] }
        return self.names(Self.tag).map { .tag($0) } + self.names(Self.prefix).map { .prefix($0) }
    }

    private func names(_ kind: UInt8) -> [String] {
        self.items.filter { $0.kind == kind }.map { String(decoding: $0.text, as: UTF8.self) }
    }

    /// Adds the changes of another log.
    mutating func add(_ other: OutageLog) {
        if other.isEverything { self.addEverything() }
        for item in other.items { self.add(item) }
    }

    /// The records to write after a change was added to this log.
    ///
    /// Includes changes that were recorded before, because another process may have replayed those records since.
    func record(of changed: OutageLog) -> OutageLog { self.isEverything ? self : changed }

    /// Records a change of the whole namespace.
    mutating func addEverything() {
        self.isEverything = true
        self.items = []
    }

    private mutating func add(_ item: Item) {
        guard !self.isEverything else { return }
        self.items.insert(item)
        if self.items.count > Self.most { self.addEverything() }
    }

    // MARK: - Written down

    /// The names of the records, one for each change: `LENGTH:NAMESPACE`, the kind and the text.
    func records(of namespace: String) -> [String] {
        let start = "\(namespace.utf8.count):\(namespace)"
        let all = start + "a"
        guard !self.isEverything else { return [all] }
        let records = self.items.map { item in
            start + String(decoding: [item.kind], as: UTF8.self) + String(decoding: item.text, as: UTF8.self)
        }
        return records.contains { $0.utf8.count > CacheLimits.maximumKey } ? [all] : records
    }

    /// Parses records of any namespaces.
    ///
    /// Ignores other names.
    static func read(_ records: [String]) -> [String: OutageLog] {
        var logs: [String: OutageLog] = [:]
        for record in records {
            let bytes = Array(record.utf8)
            guard let colon = bytes.firstIndex(of: UInt8(ascii: ":")),
                let length = Int(String(decoding: bytes[..<colon], as: UTF8.self)), length >= 0,
                bytes.count - colon - 2 >= length
            else { continue }
            let namespace = String(decoding: bytes[(colon + 1)...].prefix(length), as: UTF8.self)
            let kind = bytes[colon + 1 + length]
            let text = Array(bytes[(colon + 2 + length)...])
            switch kind {
            case Self.key, Self.tag, Self.prefix:
                logs[namespace, default: OutageLog()].add(Item(kind: kind, text: text))
            case Self.everything: logs[namespace, default: OutageLog()].addEverything()
            default: continue
            }
        }
        return logs
    }
}
