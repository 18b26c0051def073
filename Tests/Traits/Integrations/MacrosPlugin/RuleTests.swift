// SPDX-License-Identifier: Apache-2.0

#if Macros
import Testing

@Suite("Errors of the macros")
struct RuleTests {
    /// Returns the errors for a function in a type, without their position.
    private func problems(_ function: String) -> [String] {
        Expanded("actor Shop { \(function) }").problems.map { String($0.drop { $0 != " " }.dropFirst()) }
    }

    @Test("An invalid placeholder is reported at its position in the string")
    func placeholder() {
        let source = """
            actor Shop {
                @Locked("stock/{shlf}/{from}")
                func take(_ amount: Int, from shelf: String) async throws {}
            }
            """
        #expect(
            Expanded(source).problems == [
                "2:20: 'take(_:from:)' has no parameter 'shlf'; it has 'amount', 'shelf'",
                "2:27: 'take(_:from:)' has no parameter 'from', which is the label of 'shelf'",
            ]
        )
    }

    @Test("The name of a lock must be a string literal", arguments: ["Shop.name", "\"a/\\(id)\""])
    func literal(name: String) {
        #expect(
            self.problems("@Locked(\(name)) func f(id: Int) async throws {}") == [
                "@Locked needs a string literal here, with parameters in braces: \"name/{id}\""
            ]
        )
    }

    @Test(
        "Another macro that can replace the body is rejected",
        arguments: [
            ("@Locked(\"a\") @Traced", "Traced"), ("@Traced @Locked(\"a\")", "Traced"),
            ("@MainActor @Tracing.Traced(\"x\") @Locked(\"a\")", "Traced"),
            ("@Locked(\"a\") @traced", "traced"), ("@Locked(\"a\")\n#if DEBUG\n@Traced\n#endif\n", "Traced"),
        ]
    )
    func foreignMacro(attributes: String, name: String) {
        #expect(
            self.problems("\(attributes) func f() async throws {}") == [
                """
                @Locked and @\(name) cannot be attached to the same function, because Swift would ignore one of them if \
                both replace the body; attach @Locked to a second function that this one calls
                """
            ]
        )
    }

    @Test("A macro on the type is rejected, unless the function is in an extension")
    func macroOfType() {
        let function = "{ @Locked(\"a\") func f() async throws {} }"
        #expect(
            Expanded("@TraceAll actor Shop \(function)").problems == [
                """
                1:24: Swift would ignore @Locked if @TraceAll adds a macro to the functions of this type; move the function \
                to an extension
                """
            ]
        )
        #expect(Expanded("@MainActor @Observable class Shop \(function)").problems == [])
        #expect(Expanded("@TraceAll actor Shop {}\nextension Shop \(function)").problems == [])
    }

    @Test("@Locked and @Cached on one function are rejected", arguments: [true, false])
    func lockedAndCached(isLockedFirst: Bool) {
        let attributes = ["@Locked(\"a\")", "@Cached(\"a\", in: \\Shop.a)"]
        let list = (isLockedFirst ? attributes : attributes.reversed()).joined(separator: " ")
        let names = isLockedFirst ? "@Locked and @Cached" : "@Cached and @Locked"
        // In tests, swift-syntax reports another error for two body macros. The compiler does not.
        let problems = self.problems("\(list) func f() async throws -> Int { 1 }").filter { $0.hasPrefix("@") }
        #expect(
            problems == [
                """
                \(names) cannot be attached to the same function, because Swift would ignore one of them; attach @Locked to \
                a second function that this one calls
                """
            ]
        )
    }

    @Test("Attributes of Swift and global actors are accepted")
    func harmlessAttributes() {
        let attributes =
            "@available(macOS 15, *) @discardableResult @MainActor @Storage.DatabaseActor @concurrent @objc"
        #expect(self.problems("\(attributes) @Locked(\"a\") func f() async throws {}") == [])
    }

    @Test(
        "Functions whose body cannot be moved are rejected",
        arguments: [
            ("func f() {}", "@Locked needs an 'async throws' function"),
            ("func f() async {}", "@Locked needs an 'async throws' function"),
            ("func f() throws {}", "@Locked needs an 'async throws' function"),
            ("func f(g: () throws -> Void) async rethrows {}", "@Locked needs an 'async throws' function"),
            (
                "func f() async throws(LockError) {}",
                "@Locked needs a function that throws any error, because the lock or the cache may fail"
            ),
            ("mutating func f() async throws {}", "@Locked cannot be attached to a mutating function"),
            ("distributed func f() async throws {}", "@Locked cannot be attached to a distributed function"),
            ("func f(a: inout Int) async throws {}", "@Locked cannot pass on the inout parameter 'a'"),
            ("func f(a: sending Int) async throws {}", "@Locked cannot pass on the sending parameter 'a'"),
            ("func f(_: Int) async throws {}", "@Locked cannot pass on a parameter without a name"),
            ("func f(a: Int...) async throws {}", "@Locked cannot pass on variadic arguments; make 'a' an array"),
            ("func f(a: @autoclosure () -> Int) async throws {}", "@Locked cannot pass on the autoclosure 'a'"),
            (
                "func f(a: () -> Int) async throws {}",
                "@Locked passes 'a' to a closure that escapes; declare it @escaping @Sendable"
            ),
            (
                "func f(lease: Int) async throws {}",
                "'lease' is the lease of the lock here; give this parameter another name"
            ),
            ("init() async throws {}", "@Locked can only be attached to a function"),
            ("func f() async throws", "@Locked needs a function with a body"),
            ("static func + (a: Int, b: Int) async throws {}", "@Locked cannot be attached to an operator"),
            ("@inlinable func f() async throws {}", "@Locked cannot be attached to a function with @inlinable"),
        ]
    )
    func functions(function: String, message: String) {
        #expect(self.problems("@Locked(\"a\") \(function)").contains(message))
    }

    @Test("A local function is rejected")
    func localFunction() {
        #expect(
            self.problems("func f() { @Locked(\"a\") func g() async throws {} }") == [
                "@Locked cannot be attached to a function inside another function"
            ]
        )
    }

    @Test(
        "A key path on a static function is rejected",
        arguments: ["@Locked(\"a\", on: \\Shop.locks) static func f() async throws {}"]
    )
    func keyPath(function: String) {
        #expect(
            self.problems(function) == [
                "'f()' has no instance for this key path; use a static or global constant"
            ]
        )
    }

    @Test(
        "Functions without a cacheable result are rejected",
        arguments: [
            ("func f() async throws {}", "@Cached needs a function that returns a value"),
            ("func f() async throws -> Void {}", "@Cached needs a function that returns a value"),
            (
                "func f() async throws -> some Sendable { 1 }",
                "@Cached needs a function that names the type of its result"
            ),
            (
                "func f<T>() async throws -> T { fatalError() }",
                "@Cached cannot be attached to a generic function: a cache has one type of values"
            ),
        ]
    )
    func results(function: String, message: String) {
        #expect(self.problems("@Cached(\"a\", in: \\Shop.a) \(function)") == [message])
    }

    @Test("A parameter that is neither in the key nor ignored is rejected")
    func missingParameter() {
        let function = "func f(id: Int, logger: Logger) async throws -> Int { 1 }"
        #expect(
            self.problems("@Cached(\"{id}\", in: \\Shop.a) \(function)") == [
                """
                'logger' is not in the key, so calls that differ only in 'logger' would share a result; add {logger} to the \
                key, or ignoring: ["logger"]
                """
            ]
        )
        #expect(self.problems("@Cached(\"{id}\", in: \\Shop.a, ignoring: [\"logger\"]) \(function)") == [])
        #expect(self.problems("@Cached(in: \\Shop.a, ignoring: [\"logger\"]) \(function)") == [])
        #expect(
            self.problems("@Cached(in: \\Shop.a) \(function)") == [
                "@Cached needs a key here, such as @Cached(\"{id}/{logger}\", in: …)"
            ]
        )
        #expect(
            self.problems("@Cached(\"{id}/{logger}\", in: \\Shop.a, ignoring: [\"log\"]) \(function)") == [
                "'f(id:logger:)' has no parameter \"log\""
            ]
        )
    }

    @Test("Two values in a key without a separator are rejected")
    func separator() {
        #expect(
            self.problems("@Cached(\"{a}{b}\", in: \\Shop.a) func f(a: Int, b: Int) async throws -> Int { 1 }") == [
                "a separator such as / is missing before {b}"
            ]
        )
    }
}
#endif
