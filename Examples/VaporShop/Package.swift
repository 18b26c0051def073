// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "vapor-shop",
    platforms: [.macOS(.v15)],
    dependencies: [
        // In your own package, `.package(url:from:traits:)` with the git address of Holdfast takes this place.
        .package(name: "holdfast", path: "../..", traits: ["Vapor"]),
        .package(url: "https://github.com/vapor/vapor.git", from: "4.122.0"),
        .package(url: "https://github.com/vapor/fluent.git", from: "4.13.0"),
        .package(url: "https://github.com/vapor/fluent-postgres-driver.git", from: "2.12.0"),
    ],
    targets: [
        .executableTarget(
            name: "VaporShop",
            dependencies: [
                .product(name: "HoldfastVapor", package: "holdfast"),
                .product(name: "HoldfastVaporCommands", package: "holdfast"),
                .product(name: "HoldfastPrometheus", package: "holdfast"),
                .product(name: "Vapor", package: "vapor"),
                .product(name: "Fluent", package: "fluent"),
                .product(name: "FluentPostgresDriver", package: "fluent-postgres-driver"),
            ]
        ),
        .testTarget(
            name: "VaporShopTests",
            dependencies: ["VaporShop", .product(name: "VaporTesting", package: "vapor")]
        ),
    ],
    swiftLanguageModes: [.v6]
)
