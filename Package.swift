// swift-tools-version: 6.2
import CompilerPluginSupport
import PackageDescription

// The programs, and the tests that run the program or ZooKeeper from Debian's jars, need Linux.
#if os(Linux)
let isLinux = true
#else
let isLinux = false
#endif

let libraries = [
    "HoldfastCore", "Holdfast", "HoldfastSQLiteLocks", "HoldfastRedis", "HoldfastZooKeeper",
    "HoldfastCache", "HoldfastRuntime",
    "HoldfastPostgres", "HoldfastPostgresCache", "HoldfastPostgresKit", "HoldfastVapor", "HoldfastVaporCommands",
    "HoldfastCompression", "HoldfastKit",
    "HoldfastHummingbird", "HoldfastHTTPClient", "HoldfastGRDB", "HoldfastMacros", "HoldfastPrometheus",
    "HoldfastAlerts", "HoldfastServer", "HoldfastAccess", "HoldfastAudit", "HoldfastTesting", "HoldfastContracts",
]
// These need only HoldfastTiers themselves. Their products bring the cache that a program uses them with.
let cacheParts = [
    "HoldfastFileCache", "HoldfastMemcached", "HoldfastNATS", "HoldfastHazelcast", "HoldfastCodec",
    "HoldfastEncryption",
]
let products: [Product] =
    libraries.map { .library(name: $0, targets: [$0]) }
    + cacheParts.map { .library(name: $0, targets: [$0, "HoldfastCache"]) }
let tools: [Product] = [
    .executable(name: "holdfast", targets: ["HoldfastTool"]),
    .executable(name: "holdfast-serve", targets: ["HoldfastServeTool"]),
    .executable(name: "holdfast-demo", targets: ["HoldfastDemoTool"]),
]

let package = Package(
    name: "holdfast",
    platforms: [.macOS(.v15)],
    products: products + [
        // Programs that only cache may import HoldfastRedis too, for RedisConfiguration.
        .library(name: "HoldfastRedisCache", targets: ["HoldfastRedisCache", "HoldfastRedis", "HoldfastCache"]),
        // Programs that share values with Python may import HoldfastCodec too, for PythonValue.
        .library(name: "HoldfastPython", targets: ["HoldfastPython", "HoldfastCodec", "HoldfastCache"]),
    ] + (isLinux ? tools : []),
    traits: [
        .trait(name: "Tracing", description: "TracingObserver: lock events to swift-distributed-tracing."),
        .trait(name: "ServiceLifecycle", description: "LockService conforms to ServiceLifecycle.Service."),
        .trait(name: "Configuration", description: "HoldfastService(config:), with swift-configuration."),
        .trait(name: "Postgres", description: "postgres:// in HoldfastKit, with libpq."),
        .trait(name: "ZooKeeper", description: "zookeeper:// in HoldfastKit, with libzookeeper-mt."),
        .trait(name: "TLS", description: "TLS to Redis, Memcached, NATS and Hazelcast, with swift-nio-ssl."),
        .trait(name: "ServerTLS", description: "TLS of holdfast-serve.", enabledTraits: ["Hummingbird", "TLS"]),
        .trait(name: "Macros", description: "@Cached and @Locked of HoldfastMacros, with swift-syntax."),
        .trait(name: "Hummingbird", description: "Middleware and the server.", enabledTraits: ["ServiceLifecycle"]),
        .trait(name: "Vapor", description: "HoldfastVapor, with Vapor 4 and Fluent."),
        .trait(name: "HTTPClient", description: "HoldfastHTTPClient, with async-http-client."),
        .trait(name: "LZ4", description: "The compression .lz4Frame of HoldfastCompression, with liblz4."),
        .trait(name: "Snappy", description: "The compressions .snappy and .snappyFramed, with libsnappy."),
        .trait(name: "Zstd", description: "The compression .zstd and its dictionaries, with libzstd."),
        .trait(name: "Encryption", description: "HoldfastEncryption and NATS credentials, with swift-crypto."),
        .trait(name: "Protobuf", description: "ProtobufCacheCodec of HoldfastCodec, with swift-protobuf."),
        .trait(name: "YAML", description: "YAMLCacheCodec of HoldfastCodec, with Yams."),
        .default(enabledTraits: []),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser.git", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.1.0"),
        .package(url: "https://github.com/apple/swift-configuration.git", from: "1.4.0", traits: []),
        .package(url: "https://github.com/apple/swift-crypto.git", "3.12.3"..<"5.0.0"),
        .package(url: "https://github.com/apple/swift-distributed-tracing.git", from: "1.7.3"),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.7.0"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.7.0"),
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.95.0"),
        .package(url: "https://github.com/apple/swift-nio-extras.git", from: "1.35.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl.git", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.39.0"),
        .package(url: "https://github.com/groue/GRDB.swift.git", from: "7.10.0"),
        .package(url: "https://github.com/jpsim/Yams.git", "5.0.1"..<"7.0.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.6.0"),
        .package(url: "https://github.com/swiftlang/swift-syntax.git", "600.0.1"..<"604.0.0"),
        .package(url: "https://github.com/apple/swift-http-types.git", from: "1.8.0"),
        .package(url: "https://github.com/apple/swift-http-structured-headers.git", from: "1.7.0"),
        .package(url: "https://github.com/hummingbird-project/hummingbird.git", from: "2.28.1", traits: []),
        .package(url: "https://github.com/swift-server/async-http-client.git", from: "1.37.0"),
        // SwiftPM fetches these only for those who enable the trait Vapor.
        .package(url: "https://github.com/vapor/vapor.git", from: "4.122.0"),
        .package(url: "https://github.com/vapor/fluent.git", from: "4.13.0"),
        .package(url: "https://github.com/vapor/sql-kit.git", from: "3.36.0"),
        .package(url: "https://github.com/vapor/postgres-nio.git", from: "1.21.0"),
    ],
    swiftLanguageModes: [.v6]
)

// MARK: Products of other packages. With `if`, only those who enable one of the traits compile them.

let arguments = use("ArgumentParser", from: "swift-argument-parser")
let configuration = use("Configuration", from: "swift-configuration", if: "Configuration")
let deque = use("DequeModule", from: "swift-collections")
let heap = use("HeapModule", from: "swift-collections")
let crypto = use("Crypto", from: "swift-crypto")
let encryption = use("Crypto", "_CryptoExtras", from: "swift-crypto", if: "Encryption")
let signatures = use("Crypto", from: "swift-crypto", if: "Encryption")
let grdb = use("GRDB", from: "GRDB.swift")
let nio = use("NIOCore", "NIOPosix", from: "swift-nio")
let tls = use("NIOSSL", from: "swift-nio-ssl", if: "TLS")
let protobuf = use("SwiftProtobuf", from: "swift-protobuf", if: "Protobuf")
let yams = use("Yams", from: "Yams", if: "YAML")
let logging = use("Logging", from: "swift-log")
let metrics = use("Metrics", from: "swift-metrics")
let lifecycle = use("ServiceLifecycle", from: "swift-service-lifecycle", if: "ServiceLifecycle")
let telemetry = logging + metrics + lifecycle + use("Tracing", from: "swift-distributed-tracing", if: "Tracing")
let http =
    use("NIOCore", "NIOHTTP1", from: "swift-nio", if: "Hummingbird", "HTTPClient", "Vapor")
    + use("HTTPTypes", from: "swift-http-types", if: "Hummingbird", "HTTPClient", "Vapor")
    + use("RawStructuredFieldValues", from: "swift-http-structured-headers", if: "Hummingbird", "HTTPClient")
let httpClient = http + use("AsyncHTTPClient", from: "async-http-client", if: "Hummingbird", "HTTPClient")
let hummingbird =
    use("Hummingbird", "HummingbirdCore", from: "hummingbird", if: "Hummingbird")
    + use("NIOHTTPTypes", from: "swift-nio-extras", if: "Hummingbird")
    + logging + metrics + lifecycle
let vapor =
    use("Vapor", from: "vapor", if: "Vapor") + use("Fluent", from: "fluent", if: "Vapor")
    + use("SQLKit", from: "sql-kit", if: "Vapor") + use("PostgresNIO", from: "postgres-nio", if: "Vapor")
    + use("NIOConcurrencyHelpers", from: "swift-nio", if: "Vapor")
let syntax =
    use("SwiftSyntax", "SwiftParser", "SwiftDiagnostics", "SwiftSyntaxBuilder", from: "swift-syntax", if: "Macros")
    + use("SwiftSyntaxMacros", "SwiftSyntaxMacroExpansion", "SwiftCompilerPlugin", from: "swift-syntax", if: "Macros")

// MARK: Modules, in Sources/AREA/MODULE. An area imports only the areas above it, and all may import Base.

let base: Uses = ["HoldfastCore", "HoldfastSystem"]
let locks: Uses = ["Holdfast"]
let tier: Uses = locks + ["HoldfastTiers"]
let cache: Uses = tier + ["HoldfastCache"]
let runtime: Uses = cache + ["HoldfastRuntime"]
let stores: Uses = ["HoldfastSQLiteLocks", "HoldfastRedis", "HoldfastPostgres", "HoldfastZooKeeper"]
let cacheServers: Uses = ["HoldfastMemcached", "HoldfastNATS", "HoldfastHazelcast"]
let tiers: Uses = ["HoldfastRedisCache", "HoldfastPostgresCache", "HoldfastFileCache"] + cacheServers
let values: Uses = ["HoldfastCodec", "HoldfastCompression", "HoldfastEncryption"]
let operations: Uses = ["HoldfastAccess", "HoldfastAlerts", "HoldfastAudit", "HoldfastOperators", "HoldfastViews"]
let compressors = ["LZ4", "Snappy", "Zstd"].flatMap { use("C\($0)", if: $0) }

area("C") {
    system("CHiredis", apt: "libhiredis-dev", brew: "hiredis", pkgConfig: "hiredis")
    system("CPostgres", apt: "libpq-dev", brew: "libpq", pkgConfig: "libpq")
    system("CZooKeeper", apt: "libzookeeper-mt-dev", brew: "zookeeper")
    system("CZlib", apt: "zlib1g-dev")
    system("CLZ4", apt: "liblz4-dev", brew: "lz4", pkgConfig: "liblz4")
    system("CSnappy", apt: "libsnappy-dev", brew: "snappy")
    system("CZstd", apt: "libzstd-dev", brew: "zstd", pkgConfig: "libzstd")
    Target.systemLibrary(name: "CProcessor")
    Target.target(name: "CHiredisReader", dependencies: ["CHiredis"], linkerSettings: [.linkedLibrary("hiredis")])
    Target.target(name: "CHoldfastSQLite", linkerSettings: [.linkedLibrary("sqlite3")])
}
area("C", if: isLinux) { Target.target(name: "CHoldfastProcess") }
area("Base") {
    Target.target(name: "HoldfastCore", dependencies: deque, swiftSettings: strict())
    Target.target(name: "HoldfastSystem", dependencies: ["HoldfastCore", "CProcessor"], swiftSettings: strict())
}
area("Clients") {
    let transport: Uses = ["HoldfastConnection"] + deque + nio
    module("HoldfastRedisClient", uses: ["CHiredisReader"] + transport + metrics, isUnsafe: true)
    module("HoldfastConnection", uses: nio + tls)
    module("HoldfastPostgresClient", uses: ["CPostgres"], embeds: "SQL", isUnsafe: true)
    module("HoldfastSQLiteClient", uses: ["CHoldfastSQLite"])
}
area("Locks") {
    module("Holdfast", uses: deque + telemetry)
    module("HoldfastSQLiteLocks", uses: ["HoldfastSQLiteClient"])
    module("HoldfastRedis", uses: ["HoldfastRedisClient"] + nio, embeds: "Scripts", isUnsafe: true)
    module("HoldfastPostgres", uses: ["HoldfastPostgresClient"], embeds: "SQL")
    module("HoldfastZooKeeper", uses: ["CZooKeeper"] + logging, isUnsafe: true)
}
area("Cache") {
    let keyValueClient: Uses = ["HoldfastConnection", "HoldfastKeyValue", "HoldfastRequestClient"]
    module("HoldfastEviction")
    module("HoldfastTiers", uses: locks)
    module("HoldfastCache", uses: tier + ["HoldfastEviction"] + deque + heap + telemetry)
    module("HoldfastRuntime", uses: cache + telemetry)
    module("HoldfastQuorumTable", uses: cache)
    module("HoldfastOperators", uses: cache)
    module("HoldfastRedisCache", uses: tier + ["HoldfastRedisClient"] + nio, embeds: "Scripts")
    module("HoldfastFileCache", uses: tier + ["HoldfastSQLiteClient"])
    module("HoldfastMemcached", uses: tier + ["HoldfastConnection", "HoldfastKeyValue"] + deque + nio)
    module("HoldfastKeyValue", uses: tier)
    module("HoldfastRequestClient", uses: tier + ["HoldfastConnection"] + nio)
    module("HoldfastPostgresCache", uses: cache + ["HoldfastPostgresClient", "HoldfastKeyValue"], embeds: "SQL")
    module("HoldfastNATS", uses: tier + keyValueClient + deque + nio + signatures)
    module("HoldfastHazelcast", uses: tier + keyValueClient + nio)
}
area("Values") {
    let python: Uses = ["HoldfastCodec", "HoldfastCompression", "HoldfastRedisCache"]
    module("HoldfastCodec", uses: tier + protobuf + yams)
    module("HoldfastCompression", uses: cache + ["HoldfastOperators", "CZlib"] + compressors, isUnsafe: true)
    module("HoldfastEncryption", uses: tier + encryption)
    module("HoldfastPython", uses: python + crypto, embeds: "Scripts")
}
area("Integrations") {
    let usualStores: Uses = ["HoldfastRedis", "HoldfastRedisCache", "HoldfastSQLiteLocks", "HoldfastFileCache"]
    let setup: Uses = runtime + logging + metrics
    module("HoldfastPostgresKit", uses: setup + ["HoldfastPostgres", "HoldfastPostgresCache"])
    let optionalStores = use("HoldfastPostgresKit", if: "Postgres") + use("HoldfastZooKeeper", if: "ZooKeeper")
    module("HoldfastKit", uses: setup + usualStores + optionalStores + configuration)
    let webLayer: Uses = ["HoldfastWeb", "HoldfastPrometheus"]
    module("HoldfastVapor", uses: setup + ["HoldfastPostgresKit"] + webLayer + http + vapor)
    let certificates = use("NIOSSL", from: "swift-nio-ssl", if: "HTTPClient")
    module("HoldfastHTTPClient", uses: cache + ["HoldfastWeb"] + httpClient + certificates)
    module("HoldfastWeb", uses: runtime + ["HoldfastQuorumTable"] + http + logging)
    module("HoldfastHummingbird", uses: runtime + webLayer + hummingbird)
    module("HoldfastGRDB", uses: cache + ["CHoldfastSQLite"] + grdb + lifecycle)
    module("HoldfastMacros", uses: cache + ["HoldfastMacrosPlugin"])
    Target.macro(name: "HoldfastMacrosPlugin", dependencies: syntax, swiftSettings: strict())
    module("HoldfastPrometheus", uses: metrics)
    module("HoldfastAlerts")
}
area("Server") {
    module("HoldfastAccess", uses: crypto)
    module("HoldfastAudit", uses: crypto)
    module("HoldfastViews", uses: cache + ["HoldfastAlerts", "HoldfastOperators", "HoldfastQuorumTable"])
    module("HoldfastServer", uses: cache + operations + ["HoldfastWeb"] + hummingbird, embeds: "Page")
}
area("Tool") {
    let postgres: Uses = runtime + ["HoldfastPostgres", "HoldfastPostgresCache", "HoldfastTerminal"] + arguments
    module("HoldfastTerminal", uses: isLinux ? ["CHoldfastProcess"] : [])
    module("HoldfastStoreCommands", uses: postgres + operations)
    module("HoldfastVaporCommands", uses: postgres + ["HoldfastStoreCommands", "HoldfastVapor"] + vapor)
}
area("Tool", if: isLinux) {
    let terminal: Uses = ["HoldfastConsole", "HoldfastDemo"]
    // Without the trait, holdfast-serve has nothing to do and links nothing.
    let served = use("HoldfastCommands", "HoldfastHummingbird", "HoldfastServer", if: "Hummingbird")
    let serverPackages = hummingbird + httpClient + tls + use("Yams", from: "Yams", if: "Hummingbird")
    module("HoldfastConsole", uses: ["CHoldfastProcess", "HoldfastTerminal"])
    module("HoldfastDemo", uses: cache + ["HoldfastConsole"])
    let parts = stores + tiers + values + operations + ["HoldfastKit", "HoldfastStoreCommands"]
    module("HoldfastCommands", uses: parts + terminal + arguments)
    program("HoldfastTool", uses: ["HoldfastCommands"])
    program("HoldfastServeTool", uses: ["HoldfastConsole"] + served + serverPackages + arguments)
    program("HoldfastDemoTool", uses: terminal + ["HoldfastSQLiteLocks"])
}
package.targets.append(module("HoldfastTesting", uses: tier))
package.targets.append(module("HoldfastContracts", uses: tier + ["HoldfastTesting"]))

// MARK: Tests, in Tests/KIND/AREA/SUBJECT. HOLDFAST_TESTS narrows the kinds, HOLDFAST_ONLY the subjects.

let allKinds = "unit,integration" + (isLinux ? ",trait,fault,optimised,fuzz" : "")
let (kinds, subjects) = (words("HOLDFAST_TESTS", otherwise: allKinds), words("HOLDFAST_ONLY"))
let recorders =
    use("InMemoryLogging", from: "swift-log")
    + use("MetricsTestKit", from: "swift-metrics")
    + use("InMemoryTracing", from: "swift-distributed-tracing", if: "Tracing")
let redis: Uses = ["HoldfastRedis", "HoldfastRedisCache"] + nio + use("NIOEmbedded", from: "swift-nio")
let commands: Uses = ["CommandTestSupport", "HoldfastPrometheus", "HoldfastTool"]
let server: Uses = ["HoldfastServer", "WebTestSupport"]
let web = hummingbird + httpClient + use("HummingbirdTesting", from: "hummingbird", if: "Hummingbird")

package.targets.append(.target(name: "CHoldfastTestDefaults", path: "Tests/Support/Defaults", publicHeadersPath: "."))
support("HoldfastTestSupport", in: "Common")
support("CacheTestSupport", in: "Cache", uses: cache + ["HoldfastTestSupport", "HoldfastKeyValue", "HoldfastViews"])
support("RedisTestSupport", in: "Redis", uses: ["HoldfastTestSupport", "HoldfastOperators"] + redis)
support("TierTestSupport", in: "Tiers", uses: ["HoldfastTestSupport"] + tiers, exclude: ["hazelcast_member.py"])
support("PostgresTestSupport", in: "Postgres", uses: ["HoldfastTestSupport", "HoldfastPostgres"], exclude: ["SQL"])
support("ZooKeeperTestSupport", in: "ZooKeeper", uses: ["HoldfastTestSupport", "HoldfastZooKeeper"])
support("WebTestSupport", in: "Web", uses: ["HoldfastTestSupport", "HoldfastHummingbird"] + web)
let keyClient =
    use("AsyncHTTPClient", from: "async-http-client", if: "HTTPClient", "Vapor")
    + use("NIOCore", "NIOHTTP1", "NIOPosix", from: "swift-nio", if: "HTTPClient", "Vapor")
support("KeyTestSupport", in: "Keys", uses: ["CZlib"] + keyClient)
let traces = module("CacheTraces", uses: cache)
traces.path = "Benchmarks/CacheTraces"
package.targets += [traces, program("HitRatio", uses: cache + ["CacheTraces"] + arguments, at: "Benchmarks/HitRatio")]

tests("Base/Core", .unit)
tests("Base/Text", .unit, uses: ["HoldfastMemcached", "HoldfastRedis", "HoldfastZooKeeper"])
tests("Base/JSON", .unit)
tests("Base/Processes", .integration)
tests("Base/System", .unit)
tests("Clients/Connection", .unit, .integration, uses: ["HoldfastConnection"] + nio)
tests("Locks/Engine", .unit, uses: recorders)
tests("Locks/SQLite", .integration, uses: ["HoldfastGRDB", "HoldfastSQLiteLocks"])
tests("Locks/Redis", .unit, uses: ["HoldfastRedis"] + nio)
tests("Locks/Redis", .integration, uses: ["RedisTestSupport"])
tests("Locks/Redis", .fault, uses: ["RedisTestSupport"], scripts: ["Partners"])
tests("Locks/Postgres", .unit, .integration, .fault, uses: ["PostgresTestSupport"])
tests("Locks/PostgresOrders", .fault, uses: ["PostgresTestSupport"])
tests("Locks/ZooKeeper", .unit, uses: ["ZooKeeperTestSupport"] + recorders)
tests("Locks/ZooKeeper", .fault, uses: ["ZooKeeperTestSupport"] + recorders, scripts: ["Partners"])
let cacheTests: Uses = ["CacheTestSupport", "CacheTraces", "HoldfastRuntime"] + recorders
tests("Cache/Cache", .unit, uses: cacheTests + ["HoldfastContracts"])
tests("Cache/Cache", .fault, uses: cacheTests)
tests("Cache/RedisCache", .unit, uses: ["HoldfastRedisCache"])
tests("Cache/RedisCache", .integration, .fault, uses: ["RedisTestSupport", "CacheTestSupport"])
let postgresCache: Uses = ["PostgresTestSupport", "HoldfastPostgresCache", "HoldfastKit", "HoldfastPostgresKit"]
tests("Cache/PostgresCache", .integration, uses: postgresCache + ["CacheTestSupport"] + recorders)
tests("Cache/FileCache", .integration, uses: ["HoldfastFileCache", "HoldfastSQLiteLocks"])
tests("Cache/Memcached", .unit, uses: cache + ["HoldfastMemcached"])
tests("Cache/Memcached", .integration, uses: ["HoldfastMemcached"], scripts: ["Partners"])
tests("Cache/NATS", .unit, uses: cache + ["HoldfastNATS"])
tests("Cache/NATS", .integration, .trait, uses: ["HoldfastNATS"] + tls + signatures)
tests("Cache/Tiers", .unit, uses: cache + ["HoldfastHazelcast", "HoldfastMemcached", "HoldfastNATS"])
tests("Values/Codec", .unit, uses: cache + ["HoldfastCodec"])
tests("Values/Codec", .integration, uses: ["HoldfastCodec"], scripts: ["Pickle/Partners"])
tests("Values/Python", .unit, uses: ["HoldfastPython", "HoldfastCodec"])
let pythonScripts = ["Partners", "codecs", "codecs.py", "tiers", "tiers.py"]
tests("Values/Python", .trait, uses: ["HoldfastPython", "HoldfastCodec", "RedisTestSupport"], scripts: pythonScripts)
let kit: Uses = ["HoldfastKit", "RedisTestSupport", "CacheTestSupport"]
tests(
    "Integrations/Kit",
    .integration,
    .trait,
    uses: kit + ["HoldfastFileCache"] + configuration + lifecycle + recorders
)
tests("Integrations/Alerts", .unit, .integration, uses: ["HoldfastAlerts"])
tests("Integrations/Prometheus", .unit, uses: cache + ["HoldfastPrometheus"] + recorders)
tests("Integrations/GRDB", .integration, uses: ["HoldfastGRDB"])
tests("Integrations/Recipes", .integration, uses: ["HoldfastKit", "RedisTestSupport"])
tests("Integrations/Macros", .trait, uses: ["HoldfastMacros", "CacheTestSupport"])
tests("Integrations/HTTPClient", .trait, uses: ["HoldfastHTTPClient"])
let website: Uses = ["WebTestSupport", "HoldfastGRDB", "HoldfastMacros"]
tests(
    "Integrations/Hummingbird",
    .trait,
    uses: website + postgresCache + recorders + ["CacheTestSupport", "KeyTestSupport", "RedisTestSupport"]
)
tests("Server/Access", .unit, uses: ["HoldfastAccess"])
tests("Server/Audit", .unit, uses: ["HoldfastAudit"])
tests("Server/Server", .unit, uses: ["HoldfastServer", "HoldfastViews", "CacheTestSupport"])
if isLinux {
    support("CommandTestSupport", in: "Command", uses: ["PostgresTestSupport", "HoldfastCommands"])
    let servers: Uses = ["RedisTestSupport", "PostgresTestSupport"]
    tests(
        "Locks/Stores",
        .integration,
        .fault,
        uses: stores + ["HoldfastGRDB", "HoldfastRuntime", "HoldfastViews"] + servers
    )
    tests("Locks/ZooKeeper", .integration, uses: ["ZooKeeperTestSupport"] + recorders)
    tests("Locks/SQLite", .fault, uses: ["HoldfastGRDB", "HoldfastSQLiteLocks"] + commands)
    tests("Cache/Tiers", .integration, uses: ["TierTestSupport", "CacheTestSupport"] + commands + nio)
    tests("Cache/Tiers", .trait, uses: ["TierTestSupport"])
    let workers: Uses = ["TierTestSupport", "CacheTestSupport", "CacheWorker", "StampedeWorker"]
    tests("Cache/Tiers", .fault, uses: workers + commands, scripts: ["Partners"])
    tests("Values/Values", .trait, uses: values + commands + ["CacheTestSupport"])
    tests("Server/Server", .trait, uses: server + commands, scripts: ["Clients", "Conformance", "Load", "Outage"])
    tests("Tool/Commands", .unit, .integration, .fault, uses: commands + ["RedisTestSupport"])
}

// Beside a test that imports the plugin, SwiftPM compiles all tests and all that they use a second time, for the host.
if kinds.contains("plugin") {
    let uses: Uses = ["HoldfastMacrosPlugin"] + syntax
    let target = Target.testTarget(name: "MacrosPluginTests", dependencies: uses, swiftSettings: strict())
    target.path = "Tests/Traits/Integrations/MacrosPlugin"
    package.targets.append(target)
}
// `make vapor`, which needs the trait Vapor. It borrows the targets of Examples/VaporShop.
if kinds.contains("vapor") {
    package.dependencies += [
        .package(url: "https://github.com/vapor/fluent-postgres-driver.git", from: "2.12.0"),
        .package(url: "https://github.com/vapor/queues.git", from: "1.17.0"),
    ]
    let driver = use("FluentPostgresDriver", from: "fluent-postgres-driver")
    let shop: Uses = ["HoldfastVapor", "HoldfastVaporCommands", "HoldfastPrometheus"] + vapor + driver
    let uses: Uses = ["VaporShop"] + use("VaporTesting", from: "vapor")
    let own: Uses = uses + ["KeyTestSupport", "PostgresTestSupport"] + use("Queues", "XCTQueues", from: "queues")
    package.targets += [
        .executableTarget(
            name: "VaporShop",
            dependencies: shop,
            path: "Examples/VaporShop/Sources/VaporShop",
            packageAccess: false
        ),
        .testTarget(
            name: "VaporShopTests",
            dependencies: uses,
            path: "Examples/VaporShop/Tests/VaporShopTests",
            packageAccess: false
        ),
        .testTarget(name: "HoldfastVaporTests", dependencies: own, path: "Tests/Traits/Integrations/Vapor"),
    ]
}
// `make traits` fetches no Vapor. It compiles the libraries for Vapor against stand-ins.
if words("HOLDFAST_TESTS").contains("trait"), !kinds.contains("vapor") {
    let uses = use("NIOCore", "NIOConcurrencyHelpers", "NIOHTTP1", "NIOPosix", from: "swift-nio") + logging + metrics
    // By its name alone, SwiftPM would take a stand-in for the package of that name, and fetch it.
    let standIns = ["Vapor", "Fluent", "SQLKit", "PostgresNIO"]
    for name in standIns {
        let uses = name == "Vapor" ? uses : [.target(name: "Vapor")]
        package.targets.append(.target(name: name, dependencies: uses, path: "Tests/Support/Vapor/\(name)"))
    }
    for target in package.targets where target.name.hasPrefix("HoldfastVapor") {
        target.dependencies += standIns.map { .target(name: $0) }
        target.swiftSettings?.append(.define("Vapor"))
    }
}
if kinds.contains("fault") || kinds.contains("trait") {
    let uses: Uses = cache + tiers + ["HoldfastTesting", "CacheTestSupport"]
    package.targets.append(program("CacheWorker", uses: uses, at: "Tests/Support/CacheWorker"))
    package.targets.append(program("StampedeWorker", uses: ["HoldfastKit"], at: "Tests/Support/StampedeWorker"))
    let services: Uses = ["HoldfastKit", "HoldfastViews", "PostgresTestSupport", "ShopAPI"]
    let chaos = program("HoldfastChaos", uses: uses + stores + services, at: "Tests/Stress/Chaos")
    chaos.exclude = ["README.md", "load_mutants.py", "mutants.py", "Preload"]
    chaos.exclude += ["Soak/API", "Soak/C", "Soak/README.md", "Soak/Service", "Soak/compile"]
    package.targets += [chaos, .target(name: "ShopAPI", path: "Tests/Stress/Chaos/Soak/API", swiftSettings: strict())]
    tests("Tool/Soak", .trait, uses: ["HoldfastChaos", "ShopAPI"])
}
// The service of `make soak`, which needs the kind `fault` too. Like a user's program, it sees only the public API.
if kinds.contains("soak") {
    let uses: Uses =
        ["HoldfastKit", "HoldfastHummingbird", "HoldfastPostgresCache"] + hummingbird
    let service = Target.executableTarget(
        name: "SoakShop",
        path: "Tests/Stress/Chaos/Soak/Service",
        packageAccess: false
    )
    service.dependencies = uses + ["ShopAPI", "CShop"]
    service.swiftSettings = [.treatAllWarnings(as: .error)]
    package.targets += [service, .systemLibrary(name: "CShop", path: "Tests/Stress/Chaos/Soak/C")]
}
if kinds.contains("optimised") {
    let uses = cache + ["HoldfastKit", "HoldfastRedisClient"] + nio
    let checks = program("HoldfastOptimisedChecks", uses: uses, at: "Tests/Stress/Optimised")
    checks.exclude = ["run"]
    package.targets.append(checks)
}
// The programs of Benchmarks/all.py, Benchmarks/worth.py and Benchmarks/fleet.py.
for name in kinds.contains("bench") ? ["Calls", "RowReader", "FleetReplica"] : [] {
    let replica = Target.executableTarget(name: name, path: "Benchmarks/\(name)", packageAccess: false)
    replica.dependencies = ["HoldfastKit", "HoldfastPostgresCache", "CPostgres", "CHiredis"]
    replica.swiftSettings = [.treatAllWarnings(as: .error)]
    package.targets.append(replica)
}
// The fuzzers are a program for `make fuzz`, where libFuzzer supplies `main`, and a library where they are only compiled.
if kinds.contains("fuzzer") || kinds.contains("fuzz") {
    let uses: Uses = ["HoldfastCommands"]
    let fuzzers = kinds.contains("fuzzer") ? program("HoldfastFuzz", uses: uses) : module("HoldfastFuzz", uses: uses)
    (fuzzers.path, fuzzers.exclude) = ("Tests/Stress/Fuzz", ["run", "Values/pickles.py", "Values/pickle.dict"])
    if kinds.contains("fuzzer") { fuzzers.swiftSettings?.append(.unsafeFlags(["-parse-as-library"])) }
    package.targets.append(fuzzers)
}
// The examples are targets of Examples/Package.swift. `make check-examples` and `make traits` borrow them, to save a build.
if kinds.contains("example") {
    example("QuickStart", uses: ["HoldfastSQLiteLocks"])
    example("FencedStorage", uses: ["HoldfastSQLiteLocks"])
    example("TenantJobs", uses: ["HoldfastKit"], exclude: ["demo.sh"])
    example("WorkerService", uses: ["HoldfastKit"] + telemetry + recorders)
    example("QueueConsumer", uses: ["HoldfastKit"] + redis)
    example("SharedCache", uses: ["HoldfastKit"])
    example("Inventory", uses: ["HoldfastKit"], exclude: ["demo.sh", "servers.sh"])
    example("MixedLanguages", uses: ["HoldfastKit"], exclude: ["demo.sh", "letters.py"])
}
if words("HOLDFAST_TESTS").contains("trait") {
    example("CacheGuard", uses: ["HoldfastCache"] + hummingbird)
    let shop: Uses = ["HoldfastKit", "HoldfastHummingbird", "HoldfastPrometheus"]
    example("Shop", uses: shop + hummingbird + logging, exclude: ["demo.sh"])
}

// MARK: The functions that the lists above use

typealias Uses = [Target.Dependency]
enum Kind: String {
    case unit = "Unit"
    case integration = "Integration"
    case fault = "Fault"
    case trait = "Trait"
}

func strict() -> [SwiftSetting] {
    let features = [
        "ExistentialAny", "MemberImportVisibility", "InternalImportsByDefault", "NonisolatedNonsendingByDefault",
        "InferIsolatedConformances", "ImmutableWeakCaptures",
    ]
    // Xcode suppresses the warnings of packages that it has fetched, and the compiler refuses both settings together.
    let isFetched = Context.packageDirectory.split(separator: "/").dropLast().last == "checkouts"
    return features.map { .enableUpcomingFeature($0) } + (isFetched ? [] : [.treatAllWarnings(as: .error)])
}

func use(_ names: String..., from package: String? = nil, if traits: String...) -> Uses {
    let condition: TargetDependencyCondition? = traits.isEmpty ? nil : .when(traits: Set(traits))
    guard let package else { return names.map { .target(name: $0, condition: condition) } }
    return names.map { .product(name: $0, package: package, condition: condition) }
}

@resultBuilder enum Targets { static func buildBlock(_ targets: Target...) -> [Target] { targets } }

@MainActor func area(_ name: String, if isPresent: Bool = true, @Targets _ targets: () -> [Target]) {
    for target in targets() where isPresent {
        target.path = "Sources/\(name)/\(target.name)"
        package.targets.append(target)
    }
}

/// Only Homebrew's libraries need pkg-config; on Debian, SwiftPM would warn of the flags in `hiredis.pc`.
@MainActor func system(_ name: String, apt: String, brew: String? = nil, pkgConfig: String? = nil) -> Target {
    let providers: [SystemPackageProvider] = [.apt([apt])] + (brew.map { [.brew([$0])] } ?? [])
    return .systemLibrary(name: name, pkgConfig: isLinux ? nil : pkgConfig, providers: providers)
}

/// In an unsafe module, every use of a pointer must say `unsafe` (SE-0458).
@MainActor func module(_ name: String, uses: Uses = [], embeds: String? = nil, isUnsafe: Bool = false) -> Target {
    let settings = strict() + (isUnsafe ? [.strictMemorySafety()] : [])
    let resources = embeds.map { [Resource.embedInCode($0)] }
    return .target(name: name, dependencies: base + uses, resources: resources, swiftSettings: settings)
}

@MainActor func program(_ name: String, uses: Uses, at path: String? = nil) -> Target {
    .executableTarget(name: name, dependencies: base + uses, path: path, swiftSettings: strict())
}

@MainActor func support(_ name: String, in folder: String, uses: Uses = [], exclude: [String] = []) {
    let target = module(name, uses: ["HoldfastTesting"] + uses)
    (target.path, target.exclude) = ("Tests/Support/\(folder)", exclude)
    package.targets.append(target)
}

@MainActor func tests(_ folder: String, _ testKinds: Kind..., uses: Uses = [], scripts: [String] = []) {
    for kind in testKinds where kinds.contains(where: kind.rawValue.lowercased().contains) {
        let name = "\(folder.split(separator: "/")[1])\(kind.rawValue)Tests"
        guard subjects.isEmpty || subjects.contains(where: name.lowercased().contains) else { continue }
        let path = "Tests/\(kind.rawValue)\([.fault, .trait].contains(kind) ? "s" : "")/\(folder)"
        // A unit test compiles the cache and the contracts only if its subject lists them.
        let shared: Uses = kind == .unit ? [] : ["HoldfastCache", "HoldfastContracts"]
        let uses = base + ["HoldfastTesting", "HoldfastTestSupport", "CHoldfastTestDefaults"] + shared + uses
        let target = Target.testTarget(name: name, dependencies: uses, path: path, swiftSettings: strict())
        target.exclude = scripts
        package.targets.append(target)
    }
}

@MainActor func example(_ name: String, uses: Uses, exclude: [String] = []) {
    let (path, exclude) = ("Examples/Sources/\(name)", ["README.md"] + exclude)
    package.targets.append(.executableTarget(name: name, dependencies: locks + uses, path: path, exclude: exclude))
}

/// The words of an environment variable, such as `redis,zookeeper`, in lower case.
func words(_ variable: String, otherwise: String = "") -> [String] {
    let text = Context.environment[variable].flatMap { $0.isEmpty ? nil : $0 } ?? otherwise
    return text.lowercased().split { ", ".contains($0) }.map(String.init)
}
