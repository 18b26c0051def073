// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// One caller's read of several keys, whose missing ones are loaded together, also when they have to be read again.
struct BatchRead {
    private typealias Wait = (read: KeyRead, step: KeyRead.Step)

    private let cache: any ErasedCache
    private let options: CacheOptions
    private let loader: LoadOperation.Loader
    /// Whether the loader gets one key at a time; see ``LoadQueue``.
    var takesOneKey = false
    /// Whether the keys are loaded ahead, so that the error of a key goes into ``failures`` and does not end the read.
    var isPrefetch = false
    /// Whether such a read also waits to replace the stale values of the tier.
    var isWarming = false
    private(set) var failures: [BoxedKey: any Error] = [:]
    /// The loads that the caller has joined and not yet waited for.
    private var waits: ArraySlice<Wait> = []
    /// When the caller gives up; `nil` before it has waited.
    private var deadline: Int64?
    private var contents: [BoxedKey: BoxedContent] = [:]

    init(cache: any ErasedCache, options: CacheOptions, loader: @escaping LoadOperation.Loader) {
        self.cache = cache
        self.options = options
        self.loader = loader
    }

    /// Returns the contents of different keys.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - tags: Returns the tags that a key has beyond those of the options.
    /// - Returns: The content of each key.
    /// - Throws: The first error of a key.
    mutating func contents(of keys: [BoxedKey], tags: (BoxedKey) -> Set<String>) async throws -> [BoxedKey:
        BoxedContent]
    {
        let calls = self.cache.calls
        return try await calls.counting(.read, askedToWait: self.options.hardTimeout) {
            try await self.read(keys, tags: tags)
        }
    }

    private mutating func read(_ keys: [BoxedKey], tags: (BoxedKey) -> Set<String>) async throws -> [BoxedKey:
        BoxedContent]
    {
        defer { for case (let read, .wait(let load, let caller, _, _)) in self.waits { read.leave(load, as: caller) } }
        var first = ConsistentRead(of: self.cache, options: self.options, isUnderLock: self.cache.isReadUnderLock)
        if !self.isPrefetch {
            if let check = PartCheck(self.cache, level: first.requirement.level) {
                try await check.run(for: keys, options: self.options)
            }
            if first.requirement.isStrict { self.contents = try await first.begin(keys, tags: tags) }
        }
        let requirement = self.isPrefetch ? .none : first.requirement
        var reads: [KeyRead] = []
        for key in keys where self.contents[key] == nil {
            var read = KeyRead(cache: self.cache, key: key, options: self.options, loader: self.loader)
            read.isPrefetch = self.isPrefetch
            read.isQueued = self.takesOneKey
            read.requirement = requirement
            read.ownTags = tags(key)
            do {
                if !read.ownTags.isEmpty { try read.options.validate() }
                reads.append(read)
            } catch {
                try self.fail(key, with: error)
            }
        }
        while !reads.isEmpty {
            let deadline = self.deadline ?? self.cache.now.after(self.options.hardTimeout)
            try await self.lookUp(exchange(&reads, with: []))
            reads = try await self.finish(by: deadline)
        }
        return self.contents
    }

    /// Throws the error of a key, unless the read goes on without that key.
    private mutating func fail(_ key: BoxedKey, with error: any Error) throws {
        guard self.isPrefetch, !Task.isCancelled, self.cache.service.isRunning else { throw error }
        self.failures[key] = error
    }

    /// Reads memory, and starts one operation for the keys that nobody loads.
    private mutating func lookUp(_ reads: [KeyRead]) async throws {
        // The keys of one call of the loader share it: a caller that waits for one of them waits for all.
        let commonID = self.cache.service.nextLoad()
        var requests: [LoadRequest] = []
        do {
            for read in reads {
                let isFirst = self.deadline == nil
                let id = self.takesOneKey ? self.cache.service.nextLoad() : commonID
                do {
                    let (step, request) = try await read.lookUp(isFirst: isFirst, as: id, isAdmitted: !requests.isEmpty)
                    if let request { requests.append(request) }
                    self.waits.append((read, step))
                } catch {
                    try self.fail(read.key, with: error)
                }
            }
        } catch {
            // Other callers may have joined the loads.
            self.operation(for: requests)?.enqueue()
            throw error
        }
        await self.operation(for: requests)?.start()
    }

    private func operation(for requests: [LoadRequest]) -> LoadOperation? {
        guard !requests.isEmpty else { return nil }
        return LoadOperation(
            for: self.cache,
            requests: requests,
            options: self.options,
            isWarming: self.isWarming,
            loader: self.loader
        )
    }

    /// Waits for the loads, and returns the keys that have to be read again.
    private mutating func finish(by deadline: Int64) async throws -> [KeyRead] {
        // One soft timeout for all keys together.
        let soft = self.options.softTimeout.map { self.cache.now.after($0) }
        var again: [KeyRead] = []
        var hasWaitedInVain = false
        while !self.waits.isEmpty {
            var blocked: [(read: KeyRead, blockage: KeyRead.Blockage)] = []
            while case (var read, let step)? = self.waits.popFirst() {
                switch try await self.finish(step, of: read, by: deadline, soft: soft) {
                case nil: break
                case .content(let content): self.contents[read.key] = content
                case .readAgain: again.append(read)
                case .outdated(let isChangingFast):
                    hasWaitedInVain = true
                    read.isUrgent = isChangingFast
                    again.append(read)
                case .blocked(let blockage): blocked.append((read, blockage))
                }
            }
            let steps = await KeyRead.loadAsHolder(blocked, options: self.options)
            self.waits = zip(blocked, steps).map { ($0.read, $1) }[...]
        }
        self.deadline = hasWaitedInVain ? self.cache.now.after(self.options.hardTimeout) : deadline
        return again
    }

    /// Takes the step of one key; returns `nil` if the key has failed and the read goes on.
    private mutating func finish(_ step: KeyRead.Step, of read: KeyRead, by deadline: Int64, soft: Int64?) async throws
        -> KeyRead.Ending?
    {
        let isFirst = self.deadline == nil
        do {
            var ending = try await read.finish(step, by: deadline, isFirst: isFirst, soft: soft)
            while self.takesOneKey, case .blocked(let blockage) = ending {
                let steps = await KeyRead.loadAsHolder([(read, blockage)], options: self.options)
                ending = try await read.finish(steps[0], by: deadline, isFirst: isFirst, soft: soft)
            }
            return ending
        } catch {
            try self.fail(read.key, with: error)
            return nil
        }
    }
}
