// SPDX-License-Identifier: Apache-2.0

// In a message, a key or a tag is a list of words: the name that has changed, the other names that the sender changes
// too, and the encrypted text, by which receivers find their entries in memory. A sender that has kept only the name of a
// key sends only that.
extension HiddenNames {
    /// What a change in a message means to this process.
    enum Meaning {
        /// A change of its entries, with a tag in clear or the name of a key, and the key itself if that is known.
        case own(BusMessage.Change, key: String?)
        /// A change of another name, for which the sender also changes the name of this process.
        case repeated
        /// A change by a process that does not reach the entries of this one.
        case foreign
    }

    /// Returns the name with which the text of a change begins; `nil` if it has none.
    static func name(inMessage text: String) -> Substring? {
        let name = Substring(text.utf8.prefix { $0 != UInt8(ascii: " ") })
        return Self.secretID(of: name) == nil ? nil : name
    }

    /// Returns a change as it is sent; that of a key has its name already.
    func concealing(_ change: BusMessage.Change, of key: Key?) -> BusMessage.Change {
        switch change {
        case .invalidated(.tag(let tag), _):
            let names = self.names(of: UnicodeNormalization.nfc(tag), as: .tag)
            return change.with(text: self.words(for: tag, as: .tag, named: names))
        case .invalidated(_, let generation): return .invalidated(.all, generation: generation)
        case .changed(let name, _), .refreshed(let name, _), .expired(let name, _):
            guard let key else { return change }
            let names = [name] + key.names.filter { $0 != name }
            return change.with(text: self.words(for: key.text, as: .key, named: names))
        case .unknown: return change
        }
    }

    private func words(for text: String, as kind: Kind, named names: [String]) -> String {
        let fits = text.utf8.count <= CacheLimits.maximumKey
        let sealed = fits ? try? self.sealAsBase64(Array(text.utf8), as: kind) : nil
        return (names + [sealed].compactMap(\.self)).joined(separator: " ")
    }

    /// Returns the key or tag of a change; `nil` if it cannot be decrypted.
    func text(of change: BusMessage.Change) -> String? {
        let kind: Kind = if case .invalidated = change { .tag } else { .key }
        guard let word = change.parts?.text.split(separator: " ").last else { return nil }
        return self.open(base64: String(word), as: kind).map { String(decoding: $0, as: UTF8.self) }
    }

    /// Finds out what a change means to a shared cache.
    func meaning(of change: BusMessage.Change) -> Meaning {
        if case .invalidated(.all, _) = change { return .own(change, key: nil) }
        guard let (_, number, text) = change.parts else { return .own(change, key: nil) }
        let words = text.split(separator: " ")
        let secrets = self.secretIDs
        guard let index = words.firstIndex(where: { Self.secretID(of: $0) == secrets.first }) else {
            let isKnown = words.count == 1 && secrets.contains { $0 == Self.secretID(of: words[0]) }
            return isKnown ? .repeated : .foreign
        }
        if case .invalidated = change {
            let scope = self.text(of: change).map(InvalidationScope.tag) ?? .all
            return .own(.invalidated(scope, generation: number), key: nil)
        }
        // A version holds for one name, but a change that has failed has none.
        guard index == 0 || number == .max else { return .repeated }
        return .own(change.with(text: String(words[index])), key: self.text(of: change))
    }
}
