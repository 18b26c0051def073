// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The formats of strings that can be checked.
enum JSONFormat: String, Sendable {
    case dateTime = "date-time"
    case date
    case time
    case email
    case uri
    case uuid
    case ipv4
    case ipv6

    /// Whether a string has the format.
    func accepts(_ text: UnsafeRawBufferPointer) -> Bool {
        switch self {
        case .dateTime:
            guard text.count > 11, text[10] | 0x20 == UInt8(ascii: "t") else { return false }
            return Self.isDate(text[..<10]) && Self.isTime(text[11...])
        case .date: return Self.isDate(text[...])
        case .time: return Self.isTime(text[...])
        case .email: return Self.isEmail(text[...])
        case .uri: return Self.isURI(text[...])
        case .uuid: return Self.isUUID(text)
        case .ipv4: return Self.isIPv4(text[...])
        case .ipv6: return Self.isIPv6(text[...])
        }
    }

    fileprivate typealias Part = Slice<UnsafeRawBufferPointer>

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 < 10 }

    private static func isHexadecimal(_ byte: UInt8) -> Bool { self.isDigit(byte) || (byte | 0x20) &- 0x61 < 6 }

    private static func isLetter(_ byte: UInt8) -> Bool { (byte | 0x20) &- 0x61 < 26 }

    /// The number that exactly this many digits stand for.
    private static func number(_ part: Part, digits: Int) -> Int? {
        guard part.count == digits, part.allSatisfy(self.isDigit) else { return nil }
        return part.reduce(0) { $0 * 10 + Int($1 - 0x30) }
    }

    // MARK: - Dates and times by RFC 3339

    private static func isDate(_ part: Part) -> Bool {
        let start = part.startIndex
        guard part.count == 10, part[start + 4] == UInt8(ascii: "-"), part[start + 7] == UInt8(ascii: "-"),
            let year = self.number(part[start..<(start + 4)], digits: 4),
            let month = self.number(part[(start + 5)..<(start + 7)], digits: 2),
            let day = self.number(part[(start + 8)...], digits: 2)
        else { return false }
        return CalendarDay.exists(year: Int64(year), month: month, day: day)
    }

    /// The minutes since midnight of `hh:mm`.
    private static func minutes(_ part: Part) -> Int? {
        let start = part.startIndex
        guard part.count == 5, part[start + 2] == UInt8(ascii: ":"),
            let hour = self.number(part[start..<(start + 2)], digits: 2), hour < 24,
            let minute = self.number(part[(start + 3)...], digits: 2), minute < 60
        else { return nil }
        return hour * 60 + minute
    }

    private static func isTime(_ part: Part) -> Bool {
        let start = part.startIndex
        guard part.count >= 9, part[start + 5] == UInt8(ascii: ":"),
            let minutes = self.minutes(part[start..<(start + 5)]),
            let second = self.number(part[(start + 6)..<(start + 8)], digits: 2), second <= 60
        else { return false }
        var zone = part[(start + 8)...]
        if zone.first == UInt8(ascii: ".") {
            let digits = zone.dropFirst().prefix(while: self.isDigit)
            guard !digits.isEmpty else { return false }
            zone = zone[digits.endIndex...]
        }
        var offset = 0
        if zone.count != 1 || zone.first.map({ $0 | 0x20 }) != UInt8(ascii: "z") {
            guard let sign = zone.first, sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-"),
                let distance = self.minutes(zone.dropFirst())
            else { return false }
            offset = sign == UInt8(ascii: "+") ? distance : -distance
        }
        // Leap seconds are inserted before midnight UTC.
        return second < 60 || (minutes - offset + 2 * 1440) % 1440 == 1439
    }

    // MARK: - Addresses

    private static func isIPv4(_ part: Part) -> Bool {
        let numbers = part.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        return numbers.count == 4
            && numbers.allSatisfy { number in
                guard 1...3 ~= number.count, number.count == 1 || number.first != 0x30 else { return false }
                return self.number(number, digits: number.count).map { $0 < 256 } ?? false
            }
    }

    private static func isIPv6(_ part: Part) -> Bool {
        // Longer strings are no addresses, and need not be split.
        guard part.count <= 45 else { return false }
        var groups = part.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
        guard groups.count >= 3 else { return false }
        var count = 0
        if let last = groups.last, last.contains(UInt8(ascii: ".")) {
            guard self.isIPv4(last) else { return false }
            groups.removeLast()
            count = 2
        }
        // A double colon leaves one empty group, and one more at each end of the address that it touches.
        if groups.first?.isEmpty == true {
            guard groups.count > 1, groups[1].isEmpty else { return false }
            groups.removeFirst()
        }
        if count == 0, groups.last?.isEmpty == true {
            guard groups.count > 1, groups[groups.count - 2].isEmpty else { return false }
            groups.removeLast()
        }
        var gaps = 0
        for group in groups {
            if group.isEmpty { gaps += 1 } else { count += 1 }
            guard group.count <= 4, group.allSatisfy(self.isHexadecimal) else { return false }
        }
        return gaps == 0 ? count == 8 : gaps == 1 && count < 8
    }

    private static func isUUID(_ text: UnsafeRawBufferPointer) -> Bool {
        guard text.count == 36 else { return false }
        for (index, byte) in text.enumerated() {
            let isDash = [8, 13, 18, 23].contains(index)
            guard isDash ? byte == UInt8(ascii: "-") : self.isHexadecimal(byte) else { return false }
        }
        return true
    }

    /// Whether a string is a name of dot-separated labels, as hosts have.
    private static func isHost(_ part: Part) -> Bool {
        part.count <= 253
            && part.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).allSatisfy { label in
                1...63 ~= label.count && label.first != UInt8(ascii: "-") && label.last != UInt8(ascii: "-")
                    && label.allSatisfy { self.isLetter($0) || self.isDigit($0) || $0 == UInt8(ascii: "-") }
            }
    }

    /// An address by RFC 5321, without comments.
    private static func isEmail(_ part: Part) -> Bool {
        guard let at = part.lastIndex(of: UInt8(ascii: "@")) else { return false }
        let (name, host) = (part[..<at], part[(at + 1)...])
        if host.first == UInt8(ascii: "["), host.last == UInt8(ascii: "]") {
            let address = host.dropFirst().dropLast()
            let isIPv6 = address.starts(with: "IPv6:".utf8) && self.isIPv6(address.dropFirst(5))
            guard isIPv6 || self.isIPv4(address) else { return false }
        } else {
            guard self.isHost(host) else { return false }
        }
        if name.count >= 2, name.first == UInt8(ascii: "\""), name.last == UInt8(ascii: "\"") {
            return self.isQuoted(name.dropFirst().dropLast())
        }
        return name.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).allSatisfy { atom in
            !atom.isEmpty
                && atom.allSatisfy { self.isLetter($0) || self.isDigit($0) || "!#$%&'*+-/=?^_`{|}~".utf8.contains($0) }
        }
    }

    private static func isQuoted(_ part: Part) -> Bool {
        var isEscaped = false
        for byte in part {
            guard 0x20..<0x7f ~= byte, isEscaped || byte != UInt8(ascii: "\"") else { return false }
            isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
        }
        return !isEscaped
    }

    // MARK: - URIs by RFC 3986

    private static func isURI(_ part: Part) -> Bool {
        guard let colon = part.firstIndex(of: UInt8(ascii: ":")), let first = part.first, self.isLetter(first),
            part[..<colon].allSatisfy({ self.isLetter($0) || self.isDigit($0) || "+-.".utf8.contains($0) })
        else { return false }
        var rest = part[(colon + 1)...]
        if let hash = rest.firstIndex(of: UInt8(ascii: "#")) {
            guard self.hasOnly("/?:@", in: rest[(hash + 1)...]) else { return false }
            rest = rest[..<hash]
        }
        if let question = rest.firstIndex(of: UInt8(ascii: "?")) {
            guard self.hasOnly("/?:@", in: rest[(question + 1)...]) else { return false }
            rest = rest[..<question]
        }
        guard rest.starts(with: "//".utf8) else { return self.hasOnly("/:@", in: rest) }
        let authority = rest.dropFirst(2).prefix { $0 != UInt8(ascii: "/") }
        return self.isAuthority(authority) && self.hasOnly("/:@", in: rest[authority.endIndex...])
    }

    private static func isAuthority(_ part: Part) -> Bool {
        var host = part
        if let at = part.firstIndex(of: UInt8(ascii: "@")) {
            guard self.hasOnly(":", in: part[..<at]) else { return false }
            host = part[(at + 1)...]
        }
        let port: Part
        if host.first == UInt8(ascii: "[") {
            guard let end = host.firstIndex(of: UInt8(ascii: "]")) else { return false }
            let address = host[..<end].dropFirst()
            guard self.isIPv6(address) || self.isFutureAddress(address) else { return false }
            port = host[(end + 1)...]
        } else {
            let end = host.firstIndex(of: UInt8(ascii: ":")) ?? host.endIndex
            guard self.hasOnly("", in: host[..<end]) else { return false }
            port = host[end...]
        }
        return port.isEmpty || port.first == UInt8(ascii: ":") && port.dropFirst().allSatisfy(self.isDigit)
    }

    /// An address of a later version of IP: `v`, the version in hexadecimal digits, a dot, and the address.
    private static func isFutureAddress(_ part: Part) -> Bool {
        let version = part.dropFirst().prefix(while: self.isHexadecimal)
        let rest = part[version.endIndex...]
        return part.first.map { $0 | 0x20 } == UInt8(ascii: "v") && !version.isEmpty && rest.count > 1
            && rest.first == UInt8(ascii: ".") && !rest.contains(UInt8(ascii: "%")) && self.hasOnly(":", in: rest)
    }

    /// Whether a part of a URI has only unreserved characters, subdelimiters, percent-encoded bytes, and some others.
    private static func hasOnly(_ others: StaticString, in part: Part) -> Bool {
        var index = part.startIndex
        while index < part.endIndex {
            let byte = part[index]
            if byte == UInt8(ascii: "%") {
                guard part.endIndex - index > 2, self.isHexadecimal(part[index + 1]),
                    self.isHexadecimal(part[index + 2])
                else { return false }
            } else if !self.isLetter(byte), !self.isDigit(byte), !"-._~!$&'()*+,;=".utf8.contains(byte) {
                let isOther = others.withUTF8Buffer { $0.contains(byte) }
                guard isOther else { return false }
            }
            index += 1
        }
        return true
    }
}
