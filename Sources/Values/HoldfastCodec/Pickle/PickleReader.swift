// SPDX-License-Identifier: Apache-2.0

/// Reads pickles of plain data, of protocols 0 to 5, without running any code.
///
/// A pickle is a program that builds a value. This reader knows only the instructions and names that CPython writes for
/// the types of ``PythonValue``, and refuses all others by name.
///
/// ```swift
/// let value = try PickleReader().read(bytes)
/// let total = value["total"]?.int
/// ```
public struct PickleReader: Sendable {
    /// What a pickle may ask for at most.
    public var limits: PickleLimits

    /// Further Python types, by module and name, such as `["dogpile.cache.api.CachedValue": .tuple]`.
    public var forms: [String: PickleForm]

    /// Whether a lone surrogate, which Python allows in a string and Swift does not, becomes `U+FFFD`.
    ///
    /// Otherwise a string with one is an error.
    public var replacesSurrogates = false

    /// Creates a reader.
    ///
    /// - Parameters:
    ///   - limits: What a pickle may ask for at most.
    ///   - forms: Further Python types, by module and name.
    public init(limits: PickleLimits = PickleLimits(), forms: [String: PickleForm] = [:]) {
        self.limits = limits
        self.forms = forms
    }

    /// Reads a pickle.
    ///
    /// The `str` of Python 2 becomes text if it is UTF-8, and bytes otherwise.
    ///
    /// - Parameter bytes: The whole pickle and nothing else.
    /// - Returns: The value.
    /// - Throws: ``PickleError`` if the pickle is damaged, too large or more than plain data.
    public func read(_ bytes: ArraySlice<UInt8>) throws(PickleError) -> PythonValue {
        guard bytes.count <= self.limits.bytes else {
            throw PickleError(
                .limitExceeded,
                message: "the pickle has \(bytes.count) bytes, more than the limit of \(self.limits.bytes)"
            )
        }
        var machine = PickleMachine(reader: self, input: bytes)
        let result = try machine.run()
        var conversion = PickleConversion(of: machine.objects, limits: self.limits)
        return try conversion.value(of: result)
    }

    /// Reads a pickle.
    ///
    /// - Parameter bytes: The whole pickle and nothing else.
    /// - Returns: The value.
    /// - Throws: ``PickleError`` if the pickle is damaged, too large or more than plain data.
    public func read(_ bytes: [UInt8]) throws(PickleError) -> PythonValue {
        try self.read(bytes[...])
    }
}
