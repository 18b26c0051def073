// SPDX-License-Identifier: Apache-2.0

import HoldfastCommands
import HoldfastCore
import HoldfastHazelcast
import HoldfastMemcached
import HoldfastNATS
import HoldfastRedis
import HoldfastSystem
import HoldfastZooKeeper

extension Fuzzer {
    /// No error and no description has the password, and a worker process reads the URL that it is given as the same.
    ///
    /// The first `*` of the input stands for a part of the password.
    static let url = Fuzzer(
        name: "url",
        words: [
            "%2F", "%00", "[::1]", "://", "rediss", "../", "?mode=rw", "&db=1", "//", "=%", "&verify=none",
            "&timeout=1.5s",
        ],
        seeds: {
            [
                "memory:", "sqlite:///var/locks.db?mode=rwc&cache=shared", " 'file:./cache/'\n", "localhost:6379",
                "redis://u:*@h:6379/2?prefix=a%20b&name=n&timeout=500ms&eviction=allow&executor=loop&poll=off",
                "rediss://:*@a,b:1,[::1]:2/0?guard=60s&ca=/c&cert=/d&key=/k&sni=s&verify=full",
                "redis+unix://:*@/r.sock",
                "redis+sentinel://u:*@a,b/name/1?sentinel-user=u&sentinel-password=p&replicas=1&replica-timeout=1s",
                "redis+cluster://:*@a:7000,b?lone-master=allow", "zk://u:*@a/p,b:1/p?session=10s&tick=2s&sharing=no",
                "zookeeper://u:*@[::1]:2181/a/b?layout=kazoo&names=flat&access=open&release=confirmed",
                "memcached://u:*@a,b:1?prefix=p&names=x,y&weights=1,2&connections=2&ring=ketama", "memcached+unix:///m",
                "nats://u:*@a,b?subject=a.b&bucket=b&size=2GB&replicas=3&storage=file", "tls://u:*@a?ca=/c&timeout=1",
                "hazelcasts://u:*@a:5701?cluster=c&map=m&sni=s", "memcacheds://u:*@a?verify=none",
                "nats://u:*@a?creds=/c&discover=off&keepalive=5s",
                "postgres://u:*@a:5432,[::1]:1/db?schema=s&timeout=1s&install=no&listen=no&sslmode=require",
            ].map(\.bytes)
        },
        check: { input in
            let parts = input.split(separator: UInt8(ascii: "*"), maxSplits: 1, omittingEmptySubsequences: false)
            let text = parts.map(\.text).joined(separator: secret)
            // A file name that ends in a question mark, in options or in an invisible character has no URL of its own.
            if let url = try? StoreURL(text),
                url.text == text || (!url.text.contains("?") && URLText.trimmed(url.text) == url.text)
            {
                require((try? StoreURL(url.text)) == url, "\(url.text) is another store")
            }
            let password = parts.count == 2 ? password(before: parts[0], after: parts[1]) : nil
            // With these unescaped, a URL that is accepted has a path or settings there, and no password.
            let isPassword = password?.contains(where: "/?".utf8.contains) == false
            for read in readers {
                do {
                    let description = try read(text).description
                    require(!isPassword || !reveals(description), "\(text) is shown as \(description)")
                } catch {
                    require(password == nil || !reveals("\(error)"), "\(text) is refused with: \(error)")
                }
            }
        }
    )
}

private let secret = "s3cr3tw0rd"

private let readers: [@Sendable (String) throws -> any CustomStringConvertible] = [
    { try StoreURL($0) }, { try RedisConfiguration(url: $0) }, { try RedisQuorumConfiguration(url: $0) },
    { try ZooKeeperConfiguration(url: $0) }, { try MemcachedConfiguration(url: $0) },
    { try NATSConfiguration(url: $0) },
    { try HazelcastConfiguration(url: $0) },
]

private func reveals(_ message: String) -> Bool { message.utf8.firstRange(of: secret.utf8) != nil }

/// The bytes around the secret if the URL has the form `SCHEME://USER:…SECRET…@`, and names no file.
private func password(before: ArraySlice<UInt8>, after: ArraySlice<UInt8>) -> [UInt8]? {
    let parts = before.split(separator: UInt8(ascii: ":"), maxSplits: 2, omittingEmptySubsequences: false)
    guard parts.count == 3, parts[1].starts(with: "//".utf8),
        !parts[1].dropFirst(2).contains(where: "/?#".utf8.contains),
        !["sqlite", "file"].contains(where: parts[0].text.lowercased().hasSuffix),
        let end = after.firstIndex(of: UInt8(ascii: "@"))
    else { return nil }
    return Array(parts[2] + after[..<end])
}
