// SPDX-License-Identifier: Apache-2.0

/// One caller's read of several keys, whose missing ones are loaded together.
struct BatchRead {
    private let cache: any ErasedCache
    private let options: CacheOptions
    private let loader: LoadOperation.Loader
    /// All keys share it: a caller that waits for one of them waits for the loader, and so for all.
    private let id: LoadID
    /// The loads that the caller has begun, and those that it has joined and not yet waited for.
    private var requests: [LoadRequest] = []
    private var waits: ArraySlice<(read: KeyRead, step: KeyRead.Step)> = []
    private var contents: [BoxedKey: BoxedContent] = [:]

    init(cache: any ErasedCache, options: CacheOptions, loader: @escaping LoadOperation.Loader) {
        (self.cache, self.options, self.id) = (cache, options, cache.service.nextLoad())
        self.loader = loader
    }

    /// Returns the contents of different keys.
    mutating func contents(of keys: [BoxedKey]) async throws -> [BoxedKey: BoxedContent] {
        defer { for case (let read, .wait(let load, let caller, _, _)) in self.waits { read.leave(load, as: caller) } }
        var failure: (any Error)?
        do { try await self.lookUp(keys) } catch { failure = error }
        if !self.requests.isEmpty {
            // Also after an error, because other callers may have joined the loads.
            let operation = LoadOperation(
                for: self.cache,
                requests: self.requests,
                options: self.options,
                loader: self.loader
            )
            if failure == nil { await operation.start() } else { operation.enqueue() }
        }
        if let failure { throw failure }
        // One soft timeout for all keys together.
        let soft = self.options.softTimeout.map { self.cache.now.after($0) }
        for deadline in self.waits.map({ $0.read.deadline(of: $0.step, as: self.id) }) {
            let (read, step) = self.waits.removeFirst()
            self.contents[read.key] = try await read.finish(step, by: deadline, soft: soft)
        }
        return self.contents
    }

    private mutating func lookUp(_ keys: [BoxedKey]) async throws {
        let isPrefetch = AccessContext.isPrefetch
        let requirement = self.cache.requirement(isPrefetch ? .memory : self.options.consistency)
        if requirement.isStrict {
            self.contents = try await ConsistentRead(cache: self.cache, requirement: requirement, options: self.options)
                .begin(keys)
        }
        for key in keys where self.contents[key] == nil {
            var read = KeyRead(cache: self.cache, key: key, options: self.options, loader: self.loader)
            (read.isPrefetch, read.requirement) = (isPrefetch, requirement)
            // One task loads all keys; the first key reserves a load slot of the service.
            let (step, request) = try await read.lookUp(isFirst: true, as: self.id, hasLoadSlot: !self.requests.isEmpty)
            if let request { self.requests.append(request) }
            if case .serve(let content) = step { self.contents[key] = content } else { self.waits.append((read, step)) }
        }
    }
}
