// SPDX-License-Identifier: Apache-2.0

import HoldfastAccess
import HoldfastCore
import HoldfastSystem

/// The members of a JSON object in a request, which are read by name.
///
/// Each function returns `nil` for a member that is missing or null, and throws a ``Problem`` that names the member and
/// says what it should be.
struct RequestFields {
    private let container: KeyedDecodingContainer<AnyCodingKey>
    private let known: Set<String>

    /// Reads an object.
    ///
    /// - Parameters:
    ///   - decoder: The decoder.
    ///   - known: The names of its members; others are an error, because a misspelled member would have no effect.
    /// - Throws: ``Problem``.
    init(from decoder: any Decoder, known: Set<String>) throws {
        guard let container = try? decoder.container(keyedBy: AnyCodingKey.self) else {
            throw Problem.invalid("the request must be a JSON object")
        }
        self.container = container
        self.known = known
        if let unknown = container.allKeys.first(where: { !known.contains($0.stringValue) }) {
            let names = known.sorted().joined(separator: ", ")
            throw Problem.invalid("\(TerminalText.escaped(unknown.stringValue)) is not a member; known are \(names)")
        }
    }

    private func value<Value: Decodable>(_ name: String, as type: Value.Type, expected: String) throws -> Value? {
        do { return try self.container.decodeIfPresent(type, forKey: AnyCodingKey(stringValue: name)) } catch {
            throw Problem.invalid("\(name) must be \(expected)")
        }
    }

    /// Reads a string.
    func text(_ name: String) throws -> String? { try self.value(name, as: String.self, expected: "a string") }

    /// Reads a string that must be there.
    func requiredText(_ name: String) throws -> String {
        guard let text = try self.text(name) else { throw Problem.invalid("\(name) is missing") }
        return text
    }

    /// Reads why somebody makes a change, without tokens and white space around it; `nil` if nothing else is there.
    func reason() throws -> String? {
        guard let start = try self.text("reason")?.drop(while: \.isWhitespace), !start.isEmpty else { return nil }
        return ClientToken.hidingSecrets(in: String(start.reversed().drop(while: \.isWhitespace).reversed()))
    }

    /// Reads a whole number.
    func integer(_ name: String) throws -> Int? { try self.value(name, as: Int.self, expected: "a whole number") }

    /// Reads true or false.
    func flag(_ name: String) throws -> Bool? { try self.value(name, as: Bool.self, expected: "true or false") }

    /// Reads a list of strings.
    func strings(_ name: String) throws -> [String]? {
        try self.value(name, as: [String].self, expected: "a list of strings")
    }

    /// Reads a list of objects.
    func list<Element: Decodable>(_ name: String, of type: Element.Type) throws -> [Element]? {
        do { return try self.container.decodeIfPresent([Element].self, forKey: AnyCodingKey(stringValue: name)) } catch
        {
            throw error as? Problem ?? Problem.invalid("\(name) must be a list of objects")
        }
    }

    /// Reads a duration: a number of seconds, or a string such as `30s`.
    func duration(_ name: String) throws -> Duration? {
        let key = AnyCodingKey(stringValue: name)
        if let seconds = try? self.container.decodeIfPresent(Double.self, forKey: key) {
            guard seconds >= 0, seconds <= Limits.maximumWait.inSeconds else {
                throw Problem.invalid("\(name) must be a number of seconds from 0")
            }
            return .nanoseconds(Int64(seconds * 1e9))
        }
        guard let text = try self.value(name, as: String.self, expected: "a number of seconds, or a string such as 30s")
        else { return nil }
        do { return try DurationText.parse(text) } catch { throw Problem.invalid("\(name): \(error.description)") }
    }

    /// Reads the name of a lock, which must be there.
    func resource(_ name: String = "name") throws -> Resource {
        guard let text = try self.text(name) else { throw Problem.invalid("\(name) is missing: the name of the lock") }
        return try Self.resource(named: text)
    }

    /// Checks the name of a lock.
    static func resource(named text: String) throws(Problem) -> Resource {
        do { return try Resource(text) } catch {
            // The rest of the message is for programs in Swift.
            throw Problem(422, code: error.code.description, detail: String(error.message.prefix { $0 != ";" }))
        }
    }

    /// Reads the id of a request: 32 hexadecimal digits, or a UUID.
    func requestID(_ name: String = "request") throws -> RequestID? {
        guard let text = try self.text(name) else { return nil }
        guard let id = Self.requestID(in: text) else {
            // The text may be the secret of another request, so it is not repeated.
            throw Problem.invalid("\(name) must have 32 hexadecimal digits, such as a random UUID")
        }
        return id
    }

    /// Reads the text of an id.
    static func requestID(in text: String) -> RequestID? {
        RequestID(secret: text) ?? RequestID(secret: text.lowercased().filter { $0 != "-" })
    }

    /// Reads a lock mode: `exclusive`, `shared`, `update`, or `permit:N` for one of N permits.
    func mode(_ name: String = "mode") throws -> LockMode? {
        guard let text = try self.text(name) else { return nil }
        guard let mode = LockMode(text) else {
            throw Problem.invalid("\(name) must be exclusive, shared, update or permit:N")
        }
        return mode
    }
}
