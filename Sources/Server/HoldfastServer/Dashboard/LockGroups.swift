// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// The locks below a prefix, grouped by the part of their names up to the next slash or colon.
///
/// The locks are sorted by name, so those of a group are adjacent: one pass is enough, and only the groups with the most
/// waiters and locks are kept.
struct LockGroups {
    private struct Group {
        let prefix: String
        var locks = 0
        var holders = 0
        var waiters = 0
        var oldestWait: Duration?
    }

    /// The largest number of groups in an answer.
    static let maximum = 50

    private var groups: [Group] = []
    private var count = 0

    init(_ statuses: [ResourceStatus], below prefix: String) {
        let start = prefix.utf8.count
        for status in statuses where status.resource.name.utf8.starts(with: prefix.utf8) {
            let name = status.resource.name.utf8
            guard let end = name.dropFirst(start).firstIndex(where: Self.isSeparator) else { continue }
            if self.groups.last?.prefix.utf8.elementsEqual(name[...end]) != true {
                if self.groups.count >= 4 * Self.maximum { self.keepLargest() }
                self.groups.append(Group(prefix: String(decoding: name[...end], as: UTF8.self)))
                self.count += 1
            }
            self.add(status, at: self.groups.count - 1)
        }
        self.keepLargest()
    }

    private static func isSeparator(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "/") || byte == UInt8(ascii: ":") }

    private mutating func add(_ status: ResourceStatus, at index: Int) {
        self.groups[index].locks += 1
        self.groups[index].holders += status.holders.count
        self.groups[index].waiters += status.waiterCount
        if let wait = status.longestWait {
            self.groups[index].oldestWait = max(self.groups[index].oldestWait ?? .zero, wait)
        }
    }

    private mutating func keepLargest() {
        self.groups.sort { $0.waiters == $1.waiters ? $0.locks > $1.locks : $0.waiters > $1.waiters }
        self.groups.removeLast(max(0, self.groups.count - Self.maximum))
    }

    /// The members `groups` and `groups_left_out`.
    var json: JSONObject {
        let groups = self.groups.map { group -> JSONValue in
            .object([
                "prefix": .string(group.prefix), "locks": .integer(Int64(group.locks)),
                "holders": .integer(Int64(group.holders)), "waiters": .integer(Int64(group.waiters)),
                "oldest_wait_s": StatusView.seconds(group.oldestWait),
            ])
        }
        return ["groups": .array(groups), "groups_left_out": .integer(Int64(self.count - groups.count))]
    }
}
#endif
