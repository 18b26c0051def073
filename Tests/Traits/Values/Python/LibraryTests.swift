// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import HoldfastCodec
import HoldfastCompression
import HoldfastPython
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Values of each kind, written by Python's libraries and read by Swift, and the other way round.
@Suite(
    "Python's cache libraries",
    .withPartners,
    .enabled(if: Python.isInstalled, "run Tests/Traits/Values/Python/Partners/install")
)
struct LibraryTests {
    /// A library, as the script calls it, and how it stores values.
    struct Library: Sendable, CustomStringConvertible {
        let name: String
        let partner: PythonPartner
        /// The kinds that one of both cannot store, or reads as another type.
        var differences: Set<String> = []

        var description: String { self.name }
    }

    /// What JSON has no type for.
    private static let untyped: Set<String> = [
        "bytes", "datetime", "date", "timedelta", "decimal", "uuid", "tuple",
    ]

    static let libraries: [Library] = {
        func changed(_ partner: PythonPartner, change: (inout PythonValueRule) -> Void) -> PythonPartner {
            var partner = partner
            change(&partner.values)
            return partner
        }
        let django = PythonPartner.djangoRedis(prefix: "shop", version: 3)
        let signature = PythonSignature(secret: Array("canary".utf8), digest: .sha256)
        var libraries = [
            Library(name: "django", partner: .django(prefix: "shop", version: 3)),
            Library(name: "django-redis", partner: django),
            Library(name: "django-redis, zlib", partner: changed(django) { $0.compression = .zlib() }),
            Library(name: "django-redis, gzip", partner: changed(django) { $0.compression = .gzip() }),
            Library(
                name: "django-redis, JSON",
                partner: changed(django) { $0.format = .json },
                differences: Self.untyped
            ),
            Library(
                name: "django-redis, MessagePack",
                partner: changed(django) { $0.format = .messagePack },
                differences: Self.untyped.subtracting(["bytes"])
            ),
            Library(name: "cachelib", partner: .cachelib(prefix: "lib_")),
            Library(name: "Flask-Caching", partner: .flaskCaching()),
            Library(name: "dogpile.cache", partner: .dogpile),
            Library(name: "aiocache", partner: .aiocache(namespace: "api"), differences: Self.untyped),
            Library(
                name: "aiocache, pickle",
                partner: changed(.aiocache(namespace: "api")) { $0.format = .pickle(.four) }
            ),
            // cashews cannot read the negative integers that it writes.
            Library(name: "cashews", partner: .cashews(), differences: ["negative"]),
            Library(name: "cashews, signed", partner: .cashews(secret: "canary"), differences: ["negative"]),
            Library(
                name: "cashews, SHA-256, gzip",
                partner: changed(.cashews()) { ($0.compression, $0.frame) = (.gzip(), .signed(signature)) },
                differences: ["negative"]
            ),
        ]
        #if LZ4
        libraries.append(
            Library(name: "django-redis, LZ4", partner: changed(django) { $0.compression = .lz4Frame })
        )
        #endif
        return libraries
    }()

    /// The values of the script.
    private static let values: [String: PythonValue] = [
        "integer": 42, "negative": -7, "digit": 5,
        "large": PythonLargeInteger("1180591620717411303424").map { .largeInt($0) } ?? .none,
        "true": true, "false": false, "none": nil, "float": 1.5, "text": "Grüße 日本 👩‍👩‍👧", "digits": "12",
        "bytes": .bytes([0, 0xFF] + Array("!_|:".utf8)),
        "datetime": PythonDate(year: 2026, month: 2, day: 3).flatMap { date in
            PythonTime(hour: 4, minute: 5, second: 6, microsecond: 789_000, offset: .zero)
                .map { .datetime(PythonDateTime(date: date, time: $0)) }
        } ?? .none,
        "date": PythonDate(year: 2026, month: 2, day: 3).map { .date($0) } ?? .none,
        "timedelta": PythonTimeDelta(days: 1, seconds: 2).map { .timedelta($0) } ?? .none,
        "decimal": PythonDecimal("12.50").map { .decimal($0) } ?? .none,
        "uuid": UUID(uuidString: "12345678-1234-5678-1234-567812345678").map { .uuid($0) } ?? .none,
        "nested": ["name": "x", "sizes": [1, 2.5, nil], "more": ["a": ["b": true]]],
        "tuple": .tuple([1, "a"]),
        "long": .list(Array(repeating: "the same text again and again", count: 200)),
    ]

    @Test func `Swift reads what Python wrote, and Python what Swift wrote`() async throws {
        let server = try await SharedServers.redis.value
        let redis = try RedisCacheConnection(url: server.url + "?timeout=20s")
        let (theirs, ours) = (SharedServers.uniqueName("python"), SharedServers.uniqueName("swift"))
        let unwritten = try await Python.run("write", port: server.port, cache: theirs)
        for library in Self.libraries {
            let cache = try self.cache(theirs, of: library, on: redis)
            var different: Set<String> = []
            for (kind, value) in Self.values where unwritten[library.name]?[kind] == nil {
                let found = try await cache.get(kind)
                if found != value { different.insert(kind) }
                let result = found == value ? "=" : found?.description ?? "missing"
                Python.report("\(library)|Python to Swift|\(kind)|\(result)")
            }
            #expect(different == library.differences.subtracting(unwritten[library.name]?.keys.map(\.self) ?? []))
        }
        for library in Self.libraries {
            let cache = try self.cache(ours, of: library, on: redis)
            for (kind, value) in Self.values {
                do { try await cache.set(value, for: kind) } catch is EncodingError
                    where library.differences.contains(kind)
                {}
            }
            let key = library.partner.keys.start(of: cache.name) + "nested"
            let life = Int(try server.execute("PTTL", key)) ?? 0
            #expect((1...100_000).contains(life), "\(key) lives for \(life) ms")
        }
        let wrong = try await Python.run("check", port: server.port, cache: ours)
        for library in Self.libraries {
            let wrong = wrong[library.name] ?? [:]
            for (kind, result) in wrong { Python.report("\(library)|Swift to Python|\(kind)|\(result)") }
            #expect(Set(wrong.keys).isSubset(of: library.differences), "\(library): \(wrong)")
        }
    }

    /// The cache that the script uses with a library.
    func cache<Value: Codable & Sendable>(
        _ name: String,
        of library: Library,
        on redis: RedisCacheConnection,
        holding type: Value.Type = PythonValue.self
    ) throws -> SharedCache<String, Value> {
        let caches = try CacheService(tier: PythonCacheTier(redis, partner: library.partner))
        let name = "\(name)-\(library.name.replacing(", ", with: "-"))"
        return try caches.sharedCache(name, codec: library.partner.codec()) { $0.options.timeToLive = .seconds(100) }
    }
}

/// The interpreter with the libraries.
enum Python {
    private static let folder = URL(filePath: #filePath).deletingLastPathComponent()
    private static let interpreter =
        ProcessInfo.processInfo.environment["HOLDFAST_PYTHON"]
        ?? Self.folder.appending(path: "../../../../.build/python/bin/python").standardized.path

    static let isInstalled = FileManager.default.isExecutableFile(atPath: Self.interpreter)

    /// Runs the script.
    ///
    /// - Returns: What it says about kinds of values, for each library.
    static func run(_ command: String, port: UInt16, cache: String) async throws -> [String: [String: String]] {
        let process = Process()
        let (output, errors) = (Pipe(), Pipe())
        process.executableURL = URL(filePath: Self.interpreter)
        let script = Self.folder.appending(path: "Partners/CachePartner.py").path
        process.arguments = ["-B", script, command, "\(port)", cache]
        process.standardOutput = output
        process.standardError = errors
        try await withCheckedThrowingContinuation { (ended: CheckedContinuation<Void, any Error>) in
            process.terminationHandler = { _ in ended.resume() }
            do { try process.run() } catch { ended.resume(throwing: error) }
        }
        let text = String(decoding: errors.fileHandleForReading.availableData, as: UTF8.self)
        try #require(process.terminationStatus == 0, "\(text)")
        let lines = String(decoding: output.fileHandleForReading.availableData, as: UTF8.self).split(separator: "\n")
        return lines.reduce(into: [:]) { results, line in
            let parts = line.split(separator: "\t", maxSplits: 2).map(String.init)
            if parts.count == 3 { results[parts[0], default: [:]][parts[1]] = parts[2] }
        }
    }

    /// Prints a difference, if HOLDFAST_TABLE is set.
    static func report(_ line: String) {
        if ProcessInfo.processInfo.environment["HOLDFAST_TABLE"] != nil { print("|\(line)|") }
    }
}
