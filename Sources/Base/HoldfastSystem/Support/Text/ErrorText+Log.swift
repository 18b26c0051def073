// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// An error of Holdfast that has a text without keys and values of caches.
package protocol LoggableError: Error {
    /// That text.
    var logText: String { get }
}

extension LockError: LoggableError {
    package var logText: String { self.description }
}

extension ErrorText {
    /// The properties of errors of GRDB, SwiftNIO and database drivers that are known to be codes.
    private static let codeProperties: Set = ["extendedResultCode", "errnoCode", "sqlState"]
    /// How many levels of an error are searched for its cause, and how many parts of each.
    private static let deepestLevel = 5
    private static let mostParts = 16

    /// Returns the text of an error for logs and traces, which has no key and no value of a cache.
    ///
    /// Any description can quote them, so only a ``LoggableError`` keeps its message. Other errors are named by their
    /// type, their enum case, the codes of a database, and their cause: `ShopError.database, caused by PSQLError
    /// (SQLSTATE 23505)`.
    package static func forLog(_ error: any Error) -> String { Self.name(of: error, levels: Self.deepestLevel) }

    private static func name(of error: any Error, levels: Int) -> String {
        if let error = error as? any LoggableError { return Resource.cuttingCacheKeys(from: error.logText) }
        var text = Self.typeAndCase(of: error)
        for case (let label?, let code) in Mirror(reflecting: error).children where Self.codeProperties.contains(label)
        {
            text += " (\(label) \(code))"
        }
        let cause = Self.cause(in: error, levels: levels).map { Self.name(of: $0, levels: levels - 1) }
        if let code = Self.postgresCode(in: error)?.code, cause?.contains(code) != true { text += " (\(code))" }
        return cause.map { "\(text), caused by \($0)" } ?? text
    }

    private static func typeAndCase<Failure: Error>(of error: Failure) -> String {
        guard let name = enumCaseName(of: error) else { return "\(Failure.self)" }
        return "\(Failure.self).\(String(cString: name))"
    }

    /// Returns the first error among the parts of a value; objects other than errors are not searched.
    private static func cause(in value: Any, levels: Int) -> (any Error)? {
        let mirror = Mirror(reflecting: value)
        guard levels > 0, mirror.displayStyle != .class || value is any Error else { return nil }
        for part in mirror.children.prefix(Self.mostParts) {
            if let cause = part.value as? any Error ?? Self.cause(in: part.value, levels: levels - 1) { return cause }
        }
        return nil
    }
}

/// Returns the name of the case of an enum, which no mirror shows for a case without a payload; `nil` for other types.
@_silgen_name("swift_EnumCaseName")
private func enumCaseName<Value>(of value: Value) -> UnsafePointer<CChar>?
