// swift-tools-version: 6.2
import PackageDescription

/// An example's program, in the folder of its name.
func example(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .executableTarget(name: name, dependencies: dependencies, exclude: ["README.md"] + exclude)
}

let locks = Target.Dependency.product(name: "Holdfast", package: "holdfast")
let sqlite = Target.Dependency.product(name: "HoldfastSQLiteLocks", package: "holdfast")
let redis = Target.Dependency.product(name: "HoldfastRedis", package: "holdfast")
let cache = Target.Dependency.product(name: "HoldfastCache", package: "holdfast")
let kit = Target.Dependency.product(name: "HoldfastKit", package: "holdfast")

let package = Package(
    name: "holdfast-examples",
    platforms: [.macOS(.v15)],
    dependencies: [
        // In your own package, `.package(url:from:traits:)` with the git address of Holdfast takes this place.
        .package(
            name: "holdfast",
            path: "..",
            traits: ["Hummingbird", "ServiceLifecycle", "ZooKeeper"]
        ),
        // `traits: []` leaves out its optional parts, which these examples do not use.
        .package(url: "https://github.com/hummingbird-project/hummingbird.git", from: "2.28.1", traits: []),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.2"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.13.0"),
    ],
    targets: [
        example("QuickStart", [locks, sqlite]),
        example("TenantJobs", [kit], exclude: ["demo.sh"]),
        example(
            "WorkerService",
            [
                kit,
                .product(name: "Logging", package: "swift-log"),
                .product(name: "Metrics", package: "swift-metrics"),
                .product(name: "MetricsTestKit", package: "swift-metrics"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ]
        ),
        example("CacheGuard", [cache, .product(name: "Hummingbird", package: "hummingbird")]),
        example(
            "Shop",
            [
                kit,
                .product(name: "HoldfastHummingbird", package: "holdfast"),
                .product(name: "HoldfastPrometheus", package: "holdfast"),
                .product(name: "Hummingbird", package: "hummingbird"),
                .product(name: "Logging", package: "swift-log"),
            ],
            exclude: ["demo.sh"]
        ),
        example("SharedCache", [kit]),
        example("Inventory", [kit], exclude: ["demo.sh", "servers.sh"]),
        example("FencedStorage", [locks, sqlite]),
        example(
            "QueueConsumer",
            [
                kit, redis, .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ]
        ),
        example("MixedLanguages", [kit], exclude: ["letters.py", "demo.sh"]),
    ],
    swiftLanguageModes: [.v6]
)
