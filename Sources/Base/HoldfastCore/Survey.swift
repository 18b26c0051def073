// SPDX-License-Identifier: Apache-2.0

/// A holder of a lock, as the store knows it.
public struct Holder: Sendable, Hashable, Codable {
    /// The first digits of the grant's id, which distinguish grants; `nil` for holders that use another library.
    public var reference: String?
    /// The owner, or `nil` when the holder uses another library or its description cannot be read.
    public var owner: OwnerID?
    /// The lock mode.
    public var mode: LockMode
    /// The fencing token, if the store knows it.
    public var fencingToken: FencingToken?
    /// How long the lock has been held, if the store knows it.
    public var heldFor: Duration?
    /// The remaining time of the lease; `nil` when the lock does not expire.
    ///
    /// In a store that ties locks to sessions, this is how long the lock of another process outlives that process.
    public var remaining: Duration?
    /// Whether the lock was handed over to the holder, which has not claimed it yet.
    public var isAccepting: Bool
    /// A description of a holder that uses another library, if that library writes one.
    ///
    /// It can be an address or a name of at most 64 characters. The text comes from outside; do not trust it.
    /// For a holder with an ``owner``, it says why the lock outlasts its lease.
    public var note: String?

    /// Creates a description of a holder.
    ///
    /// - Parameters:
    ///   - reference: The first digits of the grant's id.
    ///   - owner: The owner, if the holder uses Holdfast.
    ///   - mode: The lock mode.
    ///   - fencingToken: The fencing token.
    ///   - heldFor: How long the lock has been held.
    ///   - remaining: The remaining time of the lease.
    ///   - isAccepting: Whether the holder still has to claim the lock after a hand-over.
    ///   - note: A description of a holder that uses another library.
    public init(
        reference: String?,
        owner: OwnerID?,
        mode: LockMode,
        fencingToken: FencingToken?,
        heldFor: Duration?,
        remaining: Duration?,
        isAccepting: Bool = false,
        note: String? = nil
    ) {
        self.reference = reference
        self.owner = owner
        self.mode = mode
        self.fencingToken = fencingToken
        self.heldFor = heldFor
        self.remaining = remaining
        self.isAccepting = isAccepting
        self.note = note
    }

    /// A human-readable name of the holder, with its ``note``.
    public var name: String {
        (self.owner?.description ?? "a foreign holder") + (self.note.map { " (\($0))" } ?? "")
    }
}

extension Holder: CustomStringConvertible {
    /// The name of the holder, the lock mode, and how long the lock has been held.
    public var description: String {
        "\(self.name), \(self.mode)" + (self.heldFor.map { " for \($0.brief)" } ?? "")
    }
}

/// A request that waits for a lock, as the store knows it.
public struct Waiter: Sendable, Hashable, Codable {
    /// The first digits of the request's id.
    public var reference: String
    /// The owner, or `nil` when its description cannot be read.
    public var owner: OwnerID?
    /// The requested lock mode.
    public var mode: LockMode
    /// How long the request has been waiting, if the store knows it.
    public var waitingFor: Duration?
    /// The priority of the request, if the store keeps it.
    public var priority: Int
    /// Whether the request keeps its position in the queue or competes with others for a free lock.
    public var fairness: LockRequest.Fairness
    /// The references of the grants that are held while this request waits; see ``LockRequest/holding``.
    public var holding: [String]
    /// A description of a waiter that uses another library; see ``Holder/note``.
    public var note: String?
    /// How many requests of the same process wait for the resource; `nil` if they are few and all listed.
    ///
    /// The number can be up to 10 s old.
    public var waitersInProcess: Int?

    /// Creates a description of a waiter.
    ///
    /// - Parameters:
    ///   - reference: The first digits of the request's id.
    ///   - owner: The owner.
    ///   - mode: The requested lock mode.
    ///   - waitingFor: How long the request has been waiting.
    ///   - priority: The priority of the request.
    ///   - fairness: Whether the request keeps its position in the queue or competes with others for a free lock.
    ///   - holding: The references of the grants that are held while this request waits.
    ///   - note: A description of a waiter that uses another library.
    public init(
        reference: String,
        owner: OwnerID?,
        mode: LockMode,
        waitingFor: Duration?,
        priority: Int = 0,
        fairness: LockRequest.Fairness = .fair,
        holding: [String] = [],
        note: String? = nil
    ) {
        self.reference = reference
        self.owner = owner
        self.mode = mode
        self.waitingFor = waitingFor
        self.priority = priority
        self.fairness = fairness
        self.holding = holding
        self.note = note
    }

    /// A human-readable name of the waiter.
    public var name: String {
        self.owner?.description ?? self.note.map { "a foreign waiter (\($0))" } ?? "a foreign waiter"
    }
}

/// The state of one resource.
public struct ResourceStatus: Sendable, Hashable, Codable {
    /// The resource.
    public var resource: Resource
    /// The holders, the one with the longest hold first.
    public var holders: [Holder]
    /// The waiters, the next in line first.
    ///
    /// A holder that waits for an upgrade comes first, with the reference of its grant. Of several tasks of a
    /// process, only the next ones are listed; ``waiterCount`` includes the others.
    public var waiters: [Waiter]
    /// The remaining lock delay after a holder vanished; `nil` when there is none.
    public var restingFor: Duration?

    /// Creates a status.
    ///
    /// - Parameters:
    ///   - resource: The resource.
    ///   - holders: The holders.
    ///   - waiters: The waiters.
    ///   - restingFor: The remaining lock delay.
    public init(resource: Resource, holders: [Holder], waiters: [Waiter], restingFor: Duration? = nil) {
        self.resource = resource
        self.holders = holders
        self.waiters = waiters
        self.restingFor = restingFor
    }

    /// Whether the resource has no holders, no waiters and no lock delay.
    public var isFree: Bool { self.holders.isEmpty && self.waiters.isEmpty && self.restingFor == nil }
}

/// One page of the resources in a store.
public struct SurveyPage: Sendable, Hashable {
    /// The resources of this page that are not free.
    ///
    /// The order across pages is undefined. A resource that changes between two pages can be missing or appear twice.
    public var resources: [ResourceStatus]
    /// The start of the next page, or `nil` after the last page.
    public var next: Cursor?
    /// The number of keys or nodes that could not be read, because the store denies this user access to them.
    public var hidden: Int

    /// Creates a page.
    public init(resources: [ResourceStatus], next: Cursor?, hidden: Int = 0) {
        self.resources = resources
        self.next = next
        self.hidden = hidden
    }

    /// A position between two pages.
    ///
    /// Only the store that created a cursor can read it.
    public struct Cursor: Sendable, Hashable {
        /// The position in the store's own encoding.
        public let rawValue: String

        /// Creates a cursor from a store's own encoding.
        public init(rawValue: String) { self.rawValue = rawValue }
    }
}

/// A pattern for resource names, in which `*` matches any text and `?` matches any single character.
public struct ResourcePattern: Sendable, Hashable, ExpressibleByStringLiteral, CustomStringConvertible {
    /// The pattern as text.
    public let description: String

    /// Creates a pattern.
    ///
    /// - Parameter pattern: A name with the wildcards `*` and `?`. They cannot be escaped.
    public init(_ pattern: String) { self.description = pattern }

    /// Creates a pattern from a string literal.
    public init(stringLiteral pattern: String) { self.init(pattern) }

    /// A pattern that matches every resource.
    public static let all = ResourcePattern("*")

    /// Returns whether a resource matches the pattern.
    ///
    /// In the worst case, the time is proportional to the length of the name times the number of wildcards.
    public func matches(_ resource: Resource) -> Bool { self.matches(text: resource.name) }

    /// Returns whether any text matches the pattern; see ``matches(_:)``.
    package func matches(text: String) -> Bool {
        let pattern = Array(self.description.unicodeScalars)
        let name = Array(text.unicodeScalars)
        var patternIndex = 0
        var nameIndex = 0
        var retry: (pattern: Int, name: Int)?
        while nameIndex < name.count {
            if patternIndex < pattern.count, pattern[patternIndex] == "*" {
                retry = (patternIndex + 1, nameIndex)
                patternIndex += 1
            } else if patternIndex < pattern.count,
                pattern[patternIndex] == "?" || pattern[patternIndex] == name[nameIndex]
            {
                patternIndex += 1
                nameIndex += 1
            } else if let last = retry {
                patternIndex = last.pattern
                nameIndex = last.name + 1
                retry = (last.pattern, last.name + 1)
            } else {
                return false
            }
        }
        return pattern[patternIndex...].allSatisfy { $0 == "*" }
    }
}
