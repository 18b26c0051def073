// swift-tools-version: 6.2
import CompilerPluginSupport
import PackageDescription

let strict: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),  // SE-0335
    .enableUpcomingFeature("MemberImportVisibility"),  // SE-0444
    .enableUpcomingFeature("InternalImportsByDefault"),  // SE-0409
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),  // SE-0461
    .enableUpcomingFeature("InferIsolatedConformances"),  // SE-0470
    .enableUpcomingFeature("ImmutableWeakCaptures"),  // SE-0481
    .treatAllWarnings(as: .error),  // SE-0480; dependencies are not ours and keep their own rules
]
// Modules that touch C memory: every pointer use must say `unsafe` (SE-0458).
let bridge = strict + [.strictMemorySafety()]

/// The words of an environment variable, such as `redis,zookeeper`, in small letters.
func words(_ variable: String, otherwise: String = "") -> [String] {
    let text = Context.environment[variable].flatMap { $0.isEmpty ? nil : $0 } ?? otherwise
    return text.lowercased().split { ", ".contains($0) }.map(String.init)
}

/// Which tests are compiled: of these kinds, and of these subjects if any are named.
let (kinds, subjects) = (words("HOLDFAST_TESTS", otherwise: "unit,integration"), words("HOLDFAST_ONLY"))

func isChosen(_ target: Target) -> Bool {
    let name = target.name.lowercased()
    return kinds.contains { name.contains($0) } && (subjects.isEmpty || subjects.contains { name.contains($0) })
}

/// A product of a package that is fetched and compiled only for those who enable a trait.
func product(_ name: String, of package: String, for traits: String...) -> Target.Dependency {
    .product(name: name, package: package, condition: .when(traits: Set(traits)))
}

/// What tests of the traits need.
let observability: [Target.Dependency] = [
    product("Logging", of: "swift-log", for: "Logging"),
    product("InMemoryLogging", of: "swift-log", for: "Logging"),
    product("Metrics", of: "swift-metrics", for: "Metrics"),
    product("MetricsTestKit", of: "swift-metrics", for: "Metrics"),
    product("Tracing", of: "swift-distributed-tracing", for: "Tracing"),
    product("InMemoryTracing", of: "swift-distributed-tracing", for: "Tracing"),
    product("ServiceLifecycle", of: "swift-service-lifecycle", for: "ServiceLifecycle"),
]
let redis: [Target.Dependency] = [
    "HoldfastRedis",
    .product(name: "NIOCore", package: "swift-nio"),
    .product(name: "NIOPosix", package: "swift-nio"),
    .product(name: "NIOEmbedded", package: "swift-nio"),
]
let memcached: [Target.Dependency] = [
    "HoldfastMemcached", "HoldfastMemcachedClient", "HoldfastCache", .product(name: "NIOCore", package: "swift-nio"),
]
let nats: [Target.Dependency] = [
    "HoldfastNATS", "HoldfastCache", .product(name: "NIOCore", package: "swift-nio"),
]
let hazelcast: [Target.Dependency] = [
    "HoldfastHazelcast", "HoldfastKeyValue", "HoldfastCache", .product(name: "NIOCore", package: "swift-nio"),
]
let tiers: [Target.Dependency] = hazelcast + ["HoldfastFileCache", "HoldfastMemcached", "HoldfastNATS"]
let python: [Target.Dependency] = [
    "HoldfastPython", "HoldfastCache", "HoldfastCodec", "HoldfastCompression", "HoldfastRedisCache",
]
let cache: [Target.Dependency] = ["HoldfastCache", "HoldfastRedisCache"]
let commands: [Target.Dependency] = [
    "CommandTestSupport", "HoldfastCommands", "HoldfastConsole", "HoldfastDemo", "HoldfastPrometheus", "HoldfastTool",
    "HoldfastViews",
]
let grdb = Target.Dependency.product(name: "GRDB", package: "GRDB.swift")

/// Tests of one subject and one kind; the folders are Tests/KIND/SUBJECT.
func tests(_ subject: String, _ kind: String, _ dependencies: [Target.Dependency] = [], exclude: [String] = [])
    -> Target
{
    .testTarget(
        name: "\(subject)\(kind)Tests",
        dependencies: ["HoldfastCore", "Holdfast", "HoldfastTesting", "HoldfastTestSupport"] + dependencies,
        path: "Tests/\(["Fault", "Trait"].contains(kind) ? "\(kind)s" : kind)/\(subject)",
        exclude: exclude,
        swiftSettings: strict
    )
}

/// What tests of one subject share.
func support(_ name: String, at folder: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .target(
        name: name,
        dependencies: ["HoldfastCore", "Holdfast", "HoldfastTesting"] + dependencies,
        path: "Tests/Support/\(folder)",
        exclude: exclude,
        swiftSettings: strict
    )
}

let testTargets: [Target] = [
    // Pure machines, engine and cache in virtual time: no sockets, no processes.
    tests("Core", "Unit"),
    tests("Engine", "Unit", observability),
    tests("Cache", "Unit", ["HoldfastCache", "CacheTestSupport"] + observability),
    tests("Access", "Unit", ["HoldfastAccess"]),
    tests("Alerts", "Unit", ["HoldfastAlerts"]),
    tests("Audit", "Unit", ["HoldfastAudit"]),
    tests("Server", "Unit", ["HoldfastAccess", "HoldfastConsole", "HoldfastServer"]),
    tests("Codec", "Unit", ["HoldfastCodec", "HoldfastCache"]),
    tests("Memcached", "Unit", memcached),
    tests("NATS", "Unit", nats),
    tests("Tiers", "Unit", hazelcast + ["HoldfastNATS"]),
    tests("Python", "Unit", python),
    tests("Prometheus", "Unit", ["HoldfastPrometheus", "HoldfastCache"] + observability),
    tests("Redis", "Unit", redis),
    tests("ZooKeeper", "Unit", ["HoldfastZooKeeper", "ZooKeeperTestSupport"] + observability),
    tests("Commands", "Unit", commands + cache),
    // The contracts, clients and the program with one Redis and one ZooKeeper.
    tests("Stores", "Integration", ["HoldfastSQLite", "HoldfastRedis", "HoldfastViews", "HoldfastZooKeeper"]),
    tests("SQLite", "Integration", ["HoldfastSQLite", grdb]),
    tests("GRDB", "Integration", ["HoldfastGRDB", "HoldfastCache", grdb]),
    tests("Redis", "Integration", redis + ["RedisTestSupport"]),
    tests("RedisCache", "Integration", redis + cache + ["RedisTestSupport"]),
    tests("ZooKeeper", "Integration", ["HoldfastZooKeeper", "ZooKeeperTestSupport"] + observability),
    tests("Commands", "Integration", commands + cache + ["HoldfastRedis", "RedisTestSupport"]),
    tests("Alerts", "Integration", ["HoldfastAlerts"]),
    tests("Memcached", "Integration", memcached, exclude: ["Partners"]),
    tests("NATS", "Integration", nats),
    tests("Tiers", "Integration", tiers + commands + ["TierTestSupport"]),
    tests("FileCache", "Integration", ["HoldfastFileCache", "HoldfastCache", "HoldfastSQLiteLocks"]),
    tests("Codec", "Integration", ["HoldfastCodec", "HoldfastCache"], exclude: ["Pickle/Partners"]),
    // Servers that are killed, stopped, cut off or restarted; several servers; times.
    tests("Stores", "Fault", redis + cache + ["HoldfastSQLite", "HoldfastZooKeeper", "RedisTestSupport", grdb]),
    tests("Redis", "Fault", redis + ["RedisTestSupport"], exclude: ["Partners"]),
    tests("RedisCache", "Fault", redis + cache + ["RedisTestSupport"]),
    tests("ZooKeeper", "Fault", ["HoldfastZooKeeper", "ZooKeeperTestSupport"] + observability, exclude: ["Partners"]),
    tests("SQLite", "Fault", commands + ["HoldfastSQLite"]),
    tests(
        "Tiers",
        "Fault",
        tiers + commands + ["TierTestSupport", "CacheTestSupport", "CacheWorker"],
        exclude: ["Partners"]
    ),
    tests("Cache", "Fault", ["HoldfastCache", "CacheTestSupport"]),
    tests("Commands", "Fault", commands + cache + ["HoldfastRedis", "RedisTestSupport"]),
    // What traits add, with the packages that only they need: `make traits`.
    tests(
        "Macros",
        "Trait",
        ["HoldfastMacros", "HoldfastMacrosPlugin", "HoldfastCache"] + [
            product("SwiftSyntax", of: "swift-syntax", for: "Macros"),
            product("SwiftParser", of: "swift-syntax", for: "Macros"),
            product("SwiftDiagnostics", of: "swift-syntax", for: "Macros"),
            product("SwiftSyntaxMacros", of: "swift-syntax", for: "Macros"),
            product("SwiftSyntaxMacroExpansion", of: "swift-syntax", for: "Macros"),
        ]
    ),
    tests(
        "Hummingbird",
        "Trait",
        [
            "CommandTestSupport", "HoldfastAccess", "HoldfastAudit", "HoldfastConsole", "HoldfastHummingbird",
            "HoldfastHTTP", "HoldfastCache", "HoldfastPrometheus", "HoldfastRedisCache", "HoldfastServer",
            "HoldfastGRDB", "HoldfastMacros", grdb,
        ] + [
            product("AsyncHTTPClient", of: "async-http-client", for: "Hummingbird"),
            product("Metrics", of: "swift-metrics", for: "Metrics"),
            product("Hummingbird", of: "hummingbird", for: "Hummingbird"),
            product("HummingbirdTesting", of: "hummingbird", for: "Hummingbird"),
            product("NIOCore", of: "swift-nio", for: "Hummingbird"),
            product("NIOHTTP1", of: "swift-nio", for: "Hummingbird"),
        ],
        exclude: ["Clients", "Conformance", "Load", "Outage"]
    ),
    tests("NATS", "Trait", nats + [product("NIOSSL", of: "swift-nio-ssl", for: "HTTPClient")]),
    // The cache libraries of Python, which `make traits` installs.
    tests(
        "Python",
        "Trait",
        python + [product("SwiftProtobuf", of: "swift-protobuf", for: "Protobuf")],
        exclude: ["Partners"]
    ),
    // Values in caches: compressed, encrypted, and in formats with libraries of their own.
    tests(
        "Values",
        "Trait",
        [
            "HoldfastCache", "HoldfastCodec", "HoldfastCommands", "HoldfastCompression", "HoldfastConsole",
            "HoldfastEncryption", "HoldfastRedisCache", "CommandTestSupport", "HoldfastTool",
        ] + [
            product("Crypto", of: "swift-crypto", for: "Encryption"),
            product("SwiftProtobuf", of: "swift-protobuf", for: "Protobuf"),
        ]
    ),
    tests(
        "HTTPClient",
        "Trait",
        ["HoldfastHTTPClient", "HoldfastHTTP", "HoldfastCache"] + [
            product("AsyncHTTPClient", of: "async-http-client", for: "HTTPClient"),
            product("HTTPTypes", of: "swift-http-types", for: "HTTPClient"),
            product("NIOCore", of: "swift-nio", for: "HTTPClient"),
            product("NIOHTTP1", of: "swift-nio", for: "HTTPClient"),
            product("NIOPosix", of: "swift-nio", for: "HTTPClient"),
            product("NIOSSL", of: "swift-nio-ssl", for: "HTTPClient"),
        ]
    ),
]

/// A program of `Examples` that needs no further packages, compiled with the modules of the tests: `make check-examples`.
func example(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .executableTarget(
        name: name,
        dependencies: ["Holdfast"] + dependencies,
        path: "Examples/Sources/\(name)",
        exclude: ["README.md"] + exclude
    )
}

let examples: [Target] = [
    example("FencedStorage", ["HoldfastSQLite"]),
    example("MixedLanguages", ["HoldfastRedis"], exclude: ["demo.sh", "letters.py"]),
    example("QueueConsumer", redis),
    example("QuickStart", ["HoldfastSQLite"]),
    example("SharedCache", ["HoldfastRedis"] + cache),
    example("WorkerService", ["HoldfastSQLite"] + observability),
]

/// The example that needs a web server: `make traits`.
let cacheGuard = example(
    "CacheGuard",
    ["HoldfastCache", product("Hummingbird", of: "hummingbird", for: "Hummingbird")]
)

/// The fuzzers: a program for `make fuzz`, where libFuzzer supplies `main`, and a library where they are only compiled.
func fuzzers() -> [Target] {
    let (name, path, exclude) = ("HoldfastFuzz", "Tests/Fuzz", ["run", "Values/pickles.py", "Values/pickle.dict"])
    let modules: [Target.Dependency] = [
        "HoldfastCore", "Holdfast", "HoldfastCache", "HoldfastCodec", "HoldfastCommands", "HoldfastCompression",
        "HoldfastHazelcast", "HoldfastKeyValue", "HoldfastMemcached", "HoldfastMemcachedClient", "HoldfastNATS",
        "HoldfastRedis", "HoldfastRedisCache", "HoldfastRedisClient", "HoldfastZooKeeper",
        .product(name: "NIOCore", package: "swift-nio"),
    ]
    if kinds.contains("fuzzer") {
        let settings = strict + [.unsafeFlags(["-parse-as-library"])]
        return [
            .executableTarget(name: name, dependencies: modules, path: path, exclude: exclude, swiftSettings: settings)
        ]
    }
    guard kinds.contains("fuzz") else { return [] }
    return [.target(name: name, dependencies: modules, path: path, exclude: exclude, swiftSettings: strict)]
}

/// A process whose use of a shared cache is checked under faults: `make faults`.
let cacheWorker = Target.executableTarget(
    name: "CacheWorker",
    dependencies: tiers + ["CacheTestSupport", "HoldfastRedisCache", "HoldfastTesting"],
    path: "Tests/Support/CacheWorker",
    swiftSettings: strict
)

/// The driver and the workers of `make chaos`.
let chaosRunner = Target.executableTarget(
    name: "HoldfastChaos",
    dependencies: cache + [
        "HoldfastCore", "Holdfast", "HoldfastFileCache", "HoldfastRedis", "HoldfastSQLiteLocks", "HoldfastZooKeeper",
        "HoldfastTesting", "CacheTestSupport",
    ],
    path: "Tests/Chaos/Runner",
    swiftSettings: strict
)

let package = Package(
    name: "holdfast",
    platforms: [.macOS(.v15)],
    products: [
        .library(name: "HoldfastCore", targets: ["HoldfastCore"]),
        .library(name: "Holdfast", targets: ["Holdfast"]),
        .library(name: "HoldfastCache", targets: ["HoldfastCache"]),
        .library(name: "HoldfastCodec", targets: ["HoldfastCodec"]),
        .library(name: "HoldfastCompression", targets: ["HoldfastCompression"]),
        .library(name: "HoldfastEncryption", targets: ["HoldfastEncryption"]),
        .library(name: "HoldfastAccess", targets: ["HoldfastAccess"]),
        .library(name: "HoldfastAlerts", targets: ["HoldfastAlerts"]),
        .library(name: "HoldfastAudit", targets: ["HoldfastAudit"]),
        .library(name: "HoldfastSQLite", targets: ["HoldfastSQLite"]),
        .library(name: "HoldfastRedis", targets: ["HoldfastRedis"]),
        // Programs that only cache import HoldfastRedis too: it had the configuration.
        .library(name: "HoldfastRedisCache", targets: ["HoldfastRedisCache", "HoldfastRedis"]),
        .library(name: "HoldfastMemcached", targets: ["HoldfastMemcached"]),
        .library(name: "HoldfastNATS", targets: ["HoldfastNATS"]),
        .library(name: "HoldfastHazelcast", targets: ["HoldfastHazelcast"]),
        .library(name: "HoldfastFileCache", targets: ["HoldfastFileCache"]),
        .library(name: "HoldfastPython", targets: ["HoldfastPython"]),
        .library(name: "HoldfastZooKeeper", targets: ["HoldfastZooKeeper"]),
        .library(name: "HoldfastGRDB", targets: ["HoldfastGRDB"]),
        .library(name: "HoldfastMacros", targets: ["HoldfastMacros"]),
        .library(name: "HoldfastHummingbird", targets: ["HoldfastHummingbird"]),
        .library(name: "HoldfastServer", targets: ["HoldfastServer"]),
        .library(name: "HoldfastHTTPClient", targets: ["HoldfastHTTPClient"]),
        .library(name: "HoldfastPrometheus", targets: ["HoldfastPrometheus"]),
        .library(name: "HoldfastTesting", targets: ["HoldfastTesting"]),
        .library(name: "HoldfastCommands", targets: ["HoldfastCommands"]),
        .executable(name: "holdfast", targets: ["HoldfastTool"]),
        .executable(name: "holdfast-serve", targets: ["HoldfastServeTool"]),
        .executable(name: "holdfast-demo", targets: ["HoldfastDemoTool"]),
    ],
    traits: [
        .trait(name: "Logging", description: "LoggingObserver, CacheLoggingObserver: to swift-log."),
        .trait(name: "Metrics", description: "MetricsObserver, CacheMetricsObserver: to swift-metrics."),
        .trait(name: "Tracing", description: "TracingObserver: lock events to swift-distributed-tracing."),
        .trait(name: "ServiceLifecycle", description: "LockService conforms to ServiceLifecycle.Service."),
        .trait(
            name: "RedisTLS",
            description: "rediss://, with swift-nio-ssl, which compiles BoringSSL."
        ),
        .trait(name: "ServerTLS", description: "TLS of holdfast-serve.", enabledTraits: ["Hummingbird", "RedisTLS"]),
        .trait(name: "Macros", description: "@Cached and @Locked of HoldfastMacros, with swift-syntax."),
        .trait(
            name: "Hummingbird",
            description: "HoldfastHummingbird and HoldfastServer, with hummingbird.",
            enabledTraits: ["ServiceLifecycle"]
        ),
        .trait(name: "HTTPClient", description: "HoldfastHTTPClient, with async-http-client."),
        .trait(name: "LZ4", description: "The compression .lz4Frame of HoldfastCompression, with liblz4."),
        .trait(name: "Snappy", description: "The compressions .snappy and .snappyFramed, with libsnappy."),
        .trait(name: "Zstd", description: "The compression .zstd and its dictionaries, with libzstd."),
        .trait(name: "Encryption", description: "HoldfastEncryption, with swift-crypto, which compiles BoringSSL."),
        .trait(name: "Protobuf", description: "ProtobufCacheCodec of HoldfastCodec, with swift-protobuf."),
        .trait(name: "YAML", description: "YAMLCacheCodec of HoldfastCodec, with Yams."),
        .default(enabledTraits: []),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser.git", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-crypto.git", from: "4.5.2"),
        .package(url: "https://github.com/apple/swift-distributed-tracing.git", from: "1.7.3"),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-extras.git", from: "1.35.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl.git", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.39.0"),
        .package(url: "https://github.com/groue/GRDB.swift.git", from: "7.10.0"),
        .package(url: "https://github.com/jpsim/Yams.git", from: "6.2.2"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.13.0"),
        .package(url: "https://github.com/swiftlang/swift-syntax.git", from: "603.0.1"),
        .package(url: "https://github.com/apple/swift-http-types.git", from: "1.8.0"),
        .package(url: "https://github.com/apple/swift-http-structured-headers.git", from: "1.7.0"),
        .package(url: "https://github.com/hummingbird-project/hummingbird.git", from: "2.28.1", traits: []),
        .package(url: "https://github.com/swift-server/async-http-client.git", from: "1.37.0"),
    ],
    targets: [
        // Values and rules; no Foundation, no NIO, no C.
        .target(
            name: "HoldfastCore",
            dependencies: [.product(name: "DequeModule", package: "swift-collections")],
            swiftSettings: strict
        ),
        // The engine.
        .target(
            name: "Holdfast",
            dependencies: [
                "HoldfastCore",
                .product(name: "DequeModule", package: "swift-collections"),
                product("Logging", of: "swift-log", for: "Logging"),
                product("Metrics", of: "swift-metrics", for: "Metrics"),
                product("Tracing", of: "swift-distributed-tracing", for: "Tracing"),
                product("ServiceLifecycle", of: "swift-service-lifecycle", for: "ServiceLifecycle"),
            ],
            swiftSettings: strict
        ),
        // The embedded store: one SQLite file for all processes of a machine.
        .target(name: "CHoldfastSQLite", linkerSettings: [.linkedLibrary("sqlite3")]),
        .target(name: "HoldfastSQLiteLocks", dependencies: ["HoldfastCore", "CHoldfastSQLite"], swiftSettings: strict),
        // The same, and fenced values in the databases of programs that use GRDB.
        .target(
            name: "HoldfastSQLite",
            dependencies: [
                "HoldfastCore", "Holdfast", "HoldfastSQLiteLocks", .product(name: "GRDB", package: "GRDB.swift"),
            ],
            swiftSettings: strict
        ),
        // Redis: NIO carries bytes, hiredis parses replies.
        .systemLibrary(
            name: "CHiredis",
            providers: [.apt(["libhiredis-dev"]), .brew(["hiredis"])]
        ),
        .target(
            name: "CHiredisReader",
            dependencies: ["CHiredis"],
            linkerSettings: [.linkedLibrary("hiredis")]
        ),
        // Connections to Redis for locks and caches; knows neither.
        .target(
            name: "HoldfastRedisClient",
            dependencies: [
                "HoldfastCore",
                "CHiredisReader",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                product("NIOSSL", of: "swift-nio-ssl", for: "RedisTLS"),
                product("Metrics", of: "swift-metrics", for: "Metrics"),
            ],
            swiftSettings: bridge
        ),
        // Locks on Redis, by scripts that are embedded as text.
        .target(
            name: "HoldfastRedis",
            dependencies: [
                "HoldfastCore",
                "HoldfastRedisClient",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            resources: [.embedInCode("Scripts")],
            swiftSettings: bridge
        ),
        // The ZooKeeper store. Debian ships no .pc file for the client library; default paths do.
        .systemLibrary(name: "CZooKeeper", providers: [.apt(["libzookeeper-mt-dev"])]),
        .target(
            name: "HoldfastZooKeeper",
            dependencies: [
                "HoldfastCore",
                "CZooKeeper",
                product("Logging", of: "swift-log", for: "Logging"),
            ],
            swiftSettings: bridge
        ),
        // Which processor a thread runs on; in the C library.
        .systemLibrary(name: "CProcessor"),
        // The cache engine; values and rules of it, and the seams to shared tiers.
        .target(
            name: "HoldfastCache",
            dependencies: [
                "CProcessor",
                "HoldfastCore",
                "Holdfast",
                .product(name: "HeapModule", package: "swift-collections"),
                product("Logging", of: "swift-log", for: "Logging"),
                product("Metrics", of: "swift-metrics", for: "Metrics"),
                product("Tracing", of: "swift-distributed-tracing", for: "Tracing"),
                product("ServiceLifecycle", of: "swift-service-lifecycle", for: "ServiceLifecycle"),
            ],
            swiftSettings: strict
        ),
        // The shared tier and the bus of caches on Redis, apart from the locks: who only locks compiles no cache.
        .target(
            name: "HoldfastRedisCache",
            dependencies: [
                "HoldfastCore",
                "HoldfastCache",
                "HoldfastRedisClient",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            resources: [.embedInCode("Scripts")],
            swiftSettings: strict
        ),
        // Connections to Memcached, which know no caches, and the shared tier on it.
        .target(
            name: "HoldfastMemcachedClient",
            dependencies: [
                "HoldfastCore",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: strict
        ),
        // Entries in a directory, for all processes of a machine.
        .target(
            name: "HoldfastFileCache",
            dependencies: ["HoldfastCore", "HoldfastCache", "HoldfastSQLiteLocks"],
            swiftSettings: strict
        ),
        // What the tiers on NATS and Hazelcast share: the rules of a tier by compare and swap, and a connection.
        .target(
            name: "HoldfastKeyValue",
            dependencies: [
                "HoldfastCore",
                "HoldfastCache",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "HoldfastHazelcast",
            dependencies: [
                "HoldfastCore", "HoldfastCache", "HoldfastKeyValue", .product(name: "NIOCore", package: "swift-nio"),
            ],
            swiftSettings: strict
        ),
        // The shared tier and the bus of caches on NATS.
        .target(
            name: "HoldfastNATS",
            dependencies: [
                "HoldfastCore",
                "HoldfastCache",
                "HoldfastKeyValue",
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "HoldfastMemcached",
            dependencies: [
                "HoldfastCore", "HoldfastCache", "HoldfastMemcachedClient",
                .product(name: "NIOCore", package: "swift-nio"),
            ],
            swiftSettings: strict
        ),
        // Entries in Redis that cache libraries of Python read and write too.
        .target(
            name: "HoldfastPython",
            dependencies: [
                "HoldfastCore",
                "HoldfastCache",
                "HoldfastCodec",
                "HoldfastCompression",
                "HoldfastRedisClient",
                "HoldfastRedisCache",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            resources: [.embedInCode("Scripts")],
            swiftSettings: strict
        ),
        // Encodings of values besides JSON: MessagePack, pickle and others.
        .target(
            name: "HoldfastCodec",
            dependencies: [
                "Holdfast",
                "HoldfastCache",
                product("SwiftProtobuf", of: "swift-protobuf", for: "Protobuf"),
                product("Yams", of: "Yams", for: "YAML"),
            ],
            swiftSettings: strict
        ),
        // Compression of values. Debian's zlib is needed anyway; the others only with their traits.
        .systemLibrary(name: "CLZ4", providers: [.apt(["liblz4-dev"])]),
        .systemLibrary(name: "CSnappy", providers: [.apt(["libsnappy-dev"])]),
        .systemLibrary(name: "CZstd", providers: [.apt(["libzstd-dev"])]),
        .target(
            name: "HoldfastCompression",
            dependencies: [
                "HoldfastCache",
                "CZlib",
                .target(name: "CLZ4", condition: .when(traits: ["LZ4"])),
                .target(name: "CSnappy", condition: .when(traits: ["Snappy"])),
                .target(name: "CZstd", condition: .when(traits: ["Zstd"])),
            ],
            swiftSettings: bridge
        ),
        // Encryption of values, and its keys.
        .target(
            name: "HoldfastEncryption",
            dependencies: [
                "HoldfastCache",
                product("Crypto", of: "swift-crypto", for: "Encryption"),
                product("CryptoExtras", of: "swift-crypto", for: "Encryption"),
            ],
            swiftSettings: strict
        ),
        // What clients of the server may do, and a log of what they did.
        .target(name: "HoldfastAccess", dependencies: ["HoldfastCore"], swiftSettings: strict),
        .target(name: "HoldfastAudit", dependencies: ["HoldfastCore"], swiftSettings: strict),
        // Alerts for those without Prometheus.
        .target(name: "HoldfastAlerts", swiftSettings: strict),
        // Metrics of a process as text for Prometheus.
        .target(
            name: "HoldfastPrometheus",
            dependencies: [product("Metrics", of: "swift-metrics", for: "Metrics", "Hummingbird")],
            swiftSettings: strict
        ),
        // Invalidation of caches by the tables that a transaction changed.
        .target(
            name: "HoldfastGRDB",
            dependencies: [
                "HoldfastCore",
                "HoldfastCache",
                "CHoldfastSQLite",
                grdb,
                product("ServiceLifecycle", of: "swift-service-lifecycle", for: "ServiceLifecycle"),
            ],
            swiftSettings: strict
        ),
        // @Cached and @Locked. Without the trait both targets are empty.
        .macro(
            name: "HoldfastMacrosPlugin",
            dependencies: [
                product("SwiftSyntax", of: "swift-syntax", for: "Macros"),
                product("SwiftParser", of: "swift-syntax", for: "Macros"),
                product("SwiftDiagnostics", of: "swift-syntax", for: "Macros"),
                product("SwiftSyntaxBuilder", of: "swift-syntax", for: "Macros"),
                product("SwiftSyntaxMacros", of: "swift-syntax", for: "Macros"),
                product("SwiftCompilerPlugin", of: "swift-syntax", for: "Macros"),
            ],
            swiftSettings: strict
        ),
        .target(
            name: "HoldfastMacros",
            dependencies: ["HoldfastMacrosPlugin", "HoldfastCore", "Holdfast", "HoldfastCache"],
            swiftSettings: strict
        ),
        // The rules of HTTP caches (RFC 9111), for servers and clients.
        .target(
            name: "HoldfastHTTP",
            dependencies: [
                "HoldfastCore",
                "HoldfastCache",
                product("NIOCore", of: "swift-nio", for: "Hummingbird", "HTTPClient"),
                product("HTTPTypes", of: "swift-http-types", for: "Hummingbird", "HTTPClient"),
                product(
                    "RawStructuredFieldValues",
                    of: "swift-http-structured-headers",
                    for: "Hummingbird",
                    "HTTPClient"
                ),
            ],
            swiftSettings: strict
        ),
        // Middleware, storage for sessions, and routes for Hummingbird.
        .target(
            name: "HoldfastHummingbird",
            dependencies: [
                "HoldfastCore", "Holdfast", "HoldfastCache", "HoldfastHTTP", "HoldfastPrometheus",
                product("Hummingbird", of: "hummingbird", for: "Hummingbird"),
                product("NIOCore", of: "swift-nio", for: "Hummingbird"),
                product("Logging", of: "swift-log", for: "Hummingbird"),
            ],
            swiftSettings: strict
        ),
        // A page that shows locks and caches.
        .target(
            name: "HoldfastServer",
            dependencies: [
                "HoldfastCore", "Holdfast", "HoldfastAccess", "HoldfastAlerts", "HoldfastAudit", "HoldfastCache",
                "HoldfastConsole", "HoldfastHTTP", "HoldfastViews",
                product("Metrics", of: "swift-metrics", for: "Metrics", "Hummingbird"),
                product("Hummingbird", of: "hummingbird", for: "Hummingbird"),
                product("HummingbirdCore", of: "hummingbird", for: "Hummingbird"),
                product("NIOCore", of: "swift-nio", for: "Hummingbird"),
                product("NIOHTTP1", of: "swift-nio", for: "Hummingbird"),
                product("NIOHTTPTypes", of: "swift-nio-extras", for: "Hummingbird"),
                product("ServiceLifecycle", of: "swift-service-lifecycle", for: "ServiceLifecycle", "Hummingbird"),
            ],
            resources: [.embedInCode("Page")],
            swiftSettings: strict
        ),
        // The program behind `holdfast serve`; apart from `holdfast`, which compiles no web server.
        .executableTarget(
            name: "HoldfastServeTool",
            dependencies: [
                "HoldfastConsole",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                product("AsyncHTTPClient", of: "async-http-client", for: "Hummingbird"),
                product("Hummingbird", of: "hummingbird", for: "Hummingbird"),
                product("HummingbirdCore", of: "hummingbird", for: "Hummingbird"),
                product("Logging", of: "swift-log", for: "Hummingbird"),
                product("Metrics", of: "swift-metrics", for: "Hummingbird"),
                product("NIOCore", of: "swift-nio", for: "Hummingbird"),
                product("NIOHTTP1", of: "swift-nio", for: "Hummingbird"),
                product("NIOSSL", of: "swift-nio-ssl", for: "ServerTLS"),
                product("ServiceLifecycle", of: "swift-service-lifecycle", for: "Hummingbird"),
                product("Yams", of: "Yams", for: "Hummingbird"),
            ]
                // Without the trait the program has nothing to do, and links nothing.
                + [
                    "HoldfastAccess", "HoldfastAlerts", "HoldfastAudit", "HoldfastCore", "Holdfast", "HoldfastCommands",
                    "HoldfastHummingbird",
                    "HoldfastPrometheus", "HoldfastServer",
                ].map { .target(name: $0, condition: .when(traits: ["Hummingbird"])) },
            swiftSettings: strict
        ),
        // A caching client above async-http-client.
        .target(
            name: "HoldfastHTTPClient",
            dependencies: [
                "HoldfastCore", "HoldfastCache", "HoldfastHTTP",
                product("AsyncHTTPClient", of: "async-http-client", for: "HTTPClient"),
                product("NIOCore", of: "swift-nio", for: "HTTPClient"),
                product("NIOHTTP1", of: "swift-nio", for: "HTTPClient"),
            ],
            swiftSettings: strict
        ),
        // Clocks, doubles, the contracts that every store and every tier keeps, and servers for tests.
        .target(
            name: "HoldfastTesting",
            dependencies: ["HoldfastCore", "Holdfast", "HoldfastCache"],
            swiftSettings: strict
        ),
        // What traces for `holdfast bench hit-ratio` are packed with. Debian's zlib has a .pc file, default paths do.
        .systemLibrary(name: "CZlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CLzma", providers: [.apt(["liblzma-dev"])]),
        // What programs at a terminal share: child processes that end with them, signals, output, exit codes.
        .target(name: "CHoldfastProcess"),
        .target(name: "HoldfastConsole", dependencies: ["HoldfastCore", "CHoldfastProcess"], swiftSettings: strict),
        // The state of locks in lists, sentences and JSON, for the terminal and for the dashboard.
        .target(
            name: "HoldfastViews",
            dependencies: ["HoldfastCore", "Holdfast", "HoldfastConsole"],
            swiftSettings: strict
        ),
        // `make demo`, which compiles neither network stores nor the other commands.
        .target(
            name: "HoldfastDemo",
            dependencies: ["HoldfastCore", "Holdfast", "HoldfastCache", "HoldfastConsole"],
            swiftSettings: strict
        ),
        .executableTarget(
            name: "HoldfastDemoTool",
            dependencies: ["HoldfastCore", "HoldfastConsole", "HoldfastDemo", "HoldfastSQLiteLocks"],
            swiftSettings: strict
        ),
        // The command line as a library, and its main.
        .target(
            name: "HoldfastCommands",
            dependencies: [
                "HoldfastCore",
                "Holdfast",
                "HoldfastSQLiteLocks",
                "HoldfastRedis",
                "HoldfastZooKeeper",
                "HoldfastAccess",
                "HoldfastAlerts",
                "HoldfastAudit",
                "HoldfastCache",
                "HoldfastCodec",
                "HoldfastCompression",
                "HoldfastEncryption",
                "HoldfastFileCache",
                "HoldfastHazelcast",
                "HoldfastMemcached",
                "HoldfastMemcachedClient",
                "HoldfastNATS",
                "HoldfastRedisCache",
                "HoldfastConsole",
                "HoldfastViews",
                "HoldfastDemo",
                "CHoldfastProcess",
                "CZlib",
                "CLzma",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: strict
        ),
        .executableTarget(name: "HoldfastTool", dependencies: ["HoldfastCommands"], swiftSettings: strict),

        support("HoldfastTestSupport", at: "Common", []),
        support("CacheTestSupport", at: "Cache", ["HoldfastCache"]),
        support("RedisTestSupport", at: "Redis", ["HoldfastTestSupport"] + redis + cache),
        support("TierTestSupport", at: "Tiers", ["HoldfastTestSupport"] + tiers, exclude: ["hazelcast_member.py"]),
        support("ZooKeeperTestSupport", at: "ZooKeeper", ["HoldfastTestSupport", "HoldfastZooKeeper"]),
        support(
            "CommandTestSupport",
            at: "Command",
            ["HoldfastTestSupport", "HoldfastCommands", "HoldfastConsole", "HoldfastDemo"]
        ),
    ] + fuzzers() + testTargets.filter(isChosen) + (kinds.contains("example") ? examples : [])
        + (kinds.contains("trait") ? [cacheGuard] : []) + (kinds.contains("fault") ? [cacheWorker, chaosRunner] : []),
    swiftLanguageModes: [.v6]
)
