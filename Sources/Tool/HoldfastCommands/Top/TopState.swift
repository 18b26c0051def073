// SPDX-License-Identifier: Apache-2.0

package import Holdfast
import HoldfastCache
package import HoldfastConsole
package import HoldfastCore
package import HoldfastViews

/// What `holdfast top` shows, and how keys and reads of the store change it.
///
/// A pure value: events go in, effects come out.
package struct TopState: Sendable {
    /// Something that happened.
    package enum Event: Sendable {
        /// The user pressed a key.
        case key(TerminalKey)
        /// The time between two reads has passed.
        case tick
        /// The store was read.
        ///
        /// - `at`: The time since boot in nanoseconds.
        /// - `clock`: The time of day.
        /// - `warning`: Why the locks are only a part of the store.
        case read([ResourceStatus], at: Int64, clock: String, warning: String? = nil)
        /// The caches were read at a time of day.
        case caches(CacheOverview, clock: String)
        /// The health was checked.
        case health(HealthVerdict)
        /// The store could not be read.
        case failed(String)
    }

    /// Something that the caller must do.
    package enum Effect: Sendable, Hashable {
        /// Read the locks.
        case read
        /// Read the caches.
        case readCaches
        /// End the program.
        case quit
    }

    /// What a store keeps.
    package enum Contents: Sendable {
        case locks, caches, both
    }

    /// What covers the list.
    enum Cover: Sendable, Hashable {
        case lock(Resource)
        case cache(String)
        case help
    }

    /// How many rows a page key moves.
    private static let page = 20

    /// The list that is shown.
    package private(set) var list: LockList
    /// Its order.
    package private(set) var order: LockList.Order
    /// The text that the rows contain.
    package private(set) var filter = ""
    /// Whether the user is typing the filter.
    package private(set) var isTyping = false
    /// Whether the page stays as it is.
    package private(set) var isPaused = false
    /// The rows of the list.
    package private(set) var rows: [LockRow] = []
    /// The index of the selected row.
    package private(set) var selected = 0
    /// The locks at the last read; `nil` before the first one.
    package private(set) var overview: LockOverview?
    /// The time of day of the last read.
    private(set) var clock = ""
    /// Why the last read failed.
    package private(set) var problem: String?
    /// The last verdict on health; `nil` before the first one.
    private(set) var health: HealthVerdict?
    /// Why the locks of the last read are only a part of the store.
    private(set) var warning: String?
    private(set) var cover: Cover?
    private(set) var history = LockHistory()

    /// What the store keeps.
    let contents: Contents
    /// Whether caches are shown instead of ``list``; only then are processes asked to report.
    package private(set) var showsCaches: Bool
    /// The caches at the last read; `nil` before the first one.
    private(set) var caches: CacheOverview?
    /// The caches that the filter admits.
    package private(set) var cacheRows: [CacheSummary] = []

    private var isReading = false

    /// Creates the state before the first read.
    package init(list: LockList, contents: Contents = .locks, showsCaches: Bool = false) {
        self.contents = contents
        self.showsCaches = showsCaches || contents == .caches
        self.list = list
        self.order = list.usualOrder
    }

    /// Applies an event.
    package mutating func handle(_ event: Event) -> [Effect] {
        switch event {
        case .key(let key): return self.isTyping ? self.type(key) : self.press(key)
        case .tick:
            // A read that takes longer than the interval delays the next one.
            guard !self.isReading, !self.isPaused else { return [] }
            self.isReading = true
            return [self.showsCaches ? .readCaches : .read]
        case .read(let resources, let time, let clock, let warning):
            self.isReading = false
            self.warning = warning
            self.problem = nil
            if !self.isPaused { self.update(resources, at: time, clock: clock) }
            return []
        case .caches(let caches, let clock):
            self.isReading = false
            self.problem = nil
            guard !self.isPaused else { return [] }
            (self.caches, self.clock) = (caches, clock)
            self.list(keepingSelection: true)
            return []
        case .health(let verdict):
            if !self.isPaused { self.health = verdict }
            return []
        case .failed(let problem):
            self.isReading = false
            self.problem = problem
            return []
        }
    }

    // MARK: - Reads

    private mutating func update(_ resources: [ResourceStatus], at time: Int64, clock: String) {
        let overview = LockOverview(resources)
        self.history.add(overview, at: time, clock: clock)
        self.clock = clock
        self.overview = overview
        self.list(keepingSelection: true)
    }

    /// Computes the rows anew.
    private mutating func list(keepingSelection keepsSelection: Bool) {
        guard !self.showsCaches else { return self.listCaches(keepingSelection: keepsSelection) }
        let key = keepsSelection && self.rows.indices.contains(self.selected) ? self.rows[self.selected].key : nil
        self.rows = self.overview.map { self.list.rows(of: $0, by: self.order, matching: self.filter) } ?? []
        if let index = key.flatMap({ key in self.rows.firstIndex { $0.key == key } }) {
            self.selected = index
        } else {
            self.select(keepsSelection ? self.selected : 0)
        }
    }

    private mutating func listCaches(keepingSelection keepsSelection: Bool) {
        let name = keepsSelection ? self.cacheRows.dropFirst(self.selected).first?.name : nil
        let pattern = ResourcePattern("*\(self.filter)*")
        self.cacheRows = self.caches?.caches.filter { pattern.matches(text: $0.name) } ?? []
        self.select(self.cacheRows.firstIndex { $0.name == name } ?? (keepsSelection ? self.selected : 0))
    }

    private var rowCount: Int { self.showsCaches ? self.cacheRows.count : self.rows.count }

    private mutating func select(_ index: Int) { self.selected = max(0, min(index, self.rowCount - 1)) }

    // MARK: - Keys

    private mutating func press(_ key: TerminalKey) -> [Effect] {
        if self.cover != nil, [.escape, .enter, .character("q"), .backspace].contains(key) {
            self.cover = nil
            return []
        }
        switch key {
        case .character("q"): return [.quit]
        case .character("1"), .function(1): self.show(.holders)
        case .character("2"), .function(2): self.show(.waiters)
        case .character("3"), .function(3): self.show(.blockers)
        case .character("4"), .function(4):
            guard self.contents != .locks else { break }
            (self.showsCaches, self.cover) = (true, nil)
            self.list(keepingSelection: false)
            return self.handle(.tick)
        case .character("?"), .character("h"): self.cover = .help
        case .character("/"): (self.isTyping, self.cover) = (true, nil)
        case .character(" "): self.isPaused.toggle()
        case .character("s"):
            let orders = LockList.Order.allCases
            let index = orders.firstIndex(of: self.order) ?? 0
            self.order = orders[(index + 1) % orders.count]
            self.list(keepingSelection: true)
        case .enter where self.showsCaches:
            self.cover = self.cacheRows.dropFirst(self.selected).first.map { .cache($0.name) }
        case .enter:
            if self.rows.indices.contains(self.selected) {
                self.cover = .lock(self.rows[self.selected].status.resource)
            }
        case .escape: self.search("")
        default: self.move(key)
        }
        return []
    }

    private mutating func move(_ key: TerminalKey) {
        switch key {
        case .up, .character("k"): self.select(self.selected - 1)
        case .down, .character("j"): self.select(self.selected + 1)
        case .pageUp: self.select(self.selected - Self.page)
        case .pageDown: self.select(self.selected + Self.page)
        case .home, .character("g"): self.select(0)
        case .end, .character("G"): self.select(self.rowCount - 1)
        default: break
        }
    }

    private mutating func show(_ list: LockList) {
        guard self.contents != .caches else { return }
        (self.list, self.order, self.cover, self.showsCaches) = (list, list.usualOrder, nil, false)
        self.list(keepingSelection: false)
    }

    private mutating func type(_ key: TerminalKey) -> [Effect] {
        switch key {
        case .enter: self.isTyping = false
        case .escape:
            self.isTyping = false
            self.search("")
        case .backspace: self.search(String(self.filter.dropLast()))
        case .character(let character): self.search(self.filter + String(character))
        default: self.move(key)
        }
        return []
    }

    private mutating func search(_ text: String) {
        self.filter = text
        self.list(keepingSelection: true)
    }
}
