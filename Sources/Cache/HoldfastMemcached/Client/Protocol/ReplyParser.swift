// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// Turns the bytes of a connection into answers.
///
/// Bytes can arrive in parts of any size. Memory is used only for bytes that have arrived, whatever length a line
/// announces.
package struct ReplyParser: Sendable {
    /// Which form the next answer has.
    package enum Form: Sendable {
        /// One line, with a value if the line says so.
        case meta
        /// `VERSION` and a number.
        case version
        /// Lines with `STAT`, up to `END`.
        case statistics
        /// Lines with `key=`, up to `END`; the function gets each key.
        case keys(@Sendable (Substring) -> Void)
        /// `STORED`, or an error if the login was refused.
        case login
    }

    /// The maximum length of a line, in bytes: a key of 250 bytes, percent-encoded, and the flags.
    private static let longestLine = 2048
    /// The maximum number of statistics in an answer.
    private static let mostStatistics = 4096

    private let maximumValue: Int
    private var bytes = ByteBuffer()
    /// An answer whose value has not arrived completely, and the length of the value.
    private var awaited: (reply: MemcachedReply, length: Int)?
    private var statistics: [String: String] = [:]

    /// Creates a parser.
    ///
    /// - Parameter maximumValue: The maximum size of a value, in bytes.
    package init(maximumValue: Int) { self.maximumValue = maximumValue }

    /// Whether bytes are left that no answer has used.
    package var hasBytes: Bool { self.bytes.readableBytes > 0 }

    /// Adds bytes that have arrived.
    package mutating func append(_ more: ByteBuffer) {
        if self.bytes.readableBytes == 0 {
            self.bytes = more
        } else {
            self.bytes.discardReadBytes()
            self.bytes.writeImmutableBuffer(more)
        }
    }

    /// Returns the next answer, or `nil` if it has not arrived completely.
    ///
    /// - Parameter form: The form of the answer.
    /// - Returns: The answer.
    /// - Throws: ``MemcachedError`` if the bytes are no such answer. The connection cannot be used any more then.
    package mutating func next(_ form: Form) throws(MemcachedError) -> MemcachedReply? {
        if let awaited = self.awaited { return try self.value(of: awaited.reply, length: awaited.length) }
        while let (length, end) = try self.lineLength(form) {
            defer { self.bytes.moveReaderIndex(forwardBy: length + end) }
            if case .meta = form, let reply = try self.meta(length) {
                guard reply.length >= 0 else { return reply.reply }
                self.awaited = (reply.reply, reply.length)
                break
            }
            if let reply = try self.text(self.line(length), as: form) { return reply }
        }
        if let awaited = self.awaited { return try self.value(of: awaited.reply, length: awaited.length) }
        return nil
    }

    /// Returns the length of the next line and of its end; `nil` if it has not arrived completely.
    private func lineLength(_ form: Form) throws(MemcachedError) -> (line: Int, end: Int)? {
        let span = self.bytes.readableBytesUInt8Span
        for index in 0..<min(span.count, Self.longestLine) where span[index] == UInt8(ascii: "\n") {
            if index > 0, span[index - 1] == UInt8(ascii: "\r") { return (index - 1, 2) }
            // Lines with keys end in a line feed alone.
            if case .keys = form { return (index, 1) }
            throw Self.unreadable("a line without its end")
        }
        guard span.count < Self.longestLine else { throw Self.unreadable("a line without an end") }
        return nil
    }

    private func line(_ length: Int) -> String {
        String(decoding: self.bytes.readableBytesView.prefix(length), as: UTF8.self)
    }

    private mutating func value(of reply: MemcachedReply, length: Int) throws(MemcachedError) -> MemcachedReply? {
        guard self.bytes.readableBytes >= length + 2 else { return nil }
        self.awaited = nil
        var reply = reply
        reply.value = self.bytes.readSlice(length: length)
        guard self.bytes.readInteger(as: UInt16.self) == 0x0D0A else {
            throw Self.unreadable("a value that is longer than announced")
        }
        return reply
    }

    // MARK: - Lines of the meta protocol

    /// Parses a line that begins with one of the two-letter codes; `nil` for any other line.
    ///
    /// The length is that of the value which follows, or negative if there is none.
    private func meta(_ length: Int) throws(MemcachedError) -> (reply: MemcachedReply, length: Int)? {
        let span = self.bytes.readableBytesUInt8Span
        guard length >= 2, length == 2 || span[2] == UInt8(ascii: " ") else { return nil }
        var reply: MemcachedReply
        var index = 3
        var announced = -1
        switch (span[0], span[1]) {
        case (UInt8(ascii: "H"), UInt8(ascii: "D")), (UInt8(ascii: "M"), UInt8(ascii: "N")):
            reply = MemcachedReply(.done)
        case (UInt8(ascii: "E"), UInt8(ascii: "N")), (UInt8(ascii: "N"), UInt8(ascii: "F")):
            reply = MemcachedReply(.notFound)
        case (UInt8(ascii: "N"), UInt8(ascii: "S")): reply = MemcachedReply(.notStored)
        case (UInt8(ascii: "E"), UInt8(ascii: "X")): reply = MemcachedReply(.changed)
        case (UInt8(ascii: "V"), UInt8(ascii: "A")):
            reply = MemcachedReply(.done)
            guard let number = Self.number(in: span, from: &index, to: length) else {
                throw Self.unreadable("a value without a length")
            }
            guard number <= self.maximumValue else {
                throw MemcachedError(
                    .unreadable,
                    message:
                        "the Memcached server announces a value of \(number) bytes; \(self.maximumValue) are allowed"
                )
            }
            announced = Int(number)
        default: return nil
        }
        while index < length {
            let flag = span[index]
            index += 1
            switch flag {
            case UInt8(ascii: " "): continue
            case UInt8(ascii: "c"): reply.cas = try Self.flag(in: span, from: &index, to: length)
            case UInt8(ascii: "f"):
                reply.clientFlags = UInt32(clamping: try Self.flag(in: span, from: &index, to: length))
            case UInt8(ascii: "t"):
                // -1 stands for no end.
                if index < length, span[index] == UInt8(ascii: "-") { break }
                reply.secondsLeft = UInt32(clamping: try Self.flag(in: span, from: &index, to: length))
            case UInt8(ascii: "s"): reply.size = Int(clamping: try Self.flag(in: span, from: &index, to: length))
            case UInt8(ascii: "W"): reply.isWon = true
            case UInt8(ascii: "Z"): reply.isTaken = true
            case UInt8(ascii: "X"): reply.isStale = true
            default: break
            }
            while index < length, span[index] != UInt8(ascii: " ") { index += 1 }
        }
        return (reply, announced)
    }

    private static func flag(
        in span: borrowing Span<UInt8>,
        from index: inout Int,
        to end: Int
    ) throws(MemcachedError) -> UInt64 {
        guard let number = Self.number(in: span, from: &index, to: end) else {
            throw Self.unreadable("a flag without its number")
        }
        return number
    }

    /// Parses a decimal number, up to the next space.
    private static func number(in span: borrowing Span<UInt8>, from index: inout Int, to end: Int) -> UInt64? {
        let start = index
        var number: UInt64 = 0
        while index < end, span[index] != UInt8(ascii: " ") {
            guard (0x30...0x39).contains(span[index]) else { return nil }
            let (tenfold, isTooMuch) = number.multipliedReportingOverflow(by: 10)
            let (sum, isStillTooMuch) = tenfold.addingReportingOverflow(UInt64(span[index] - 0x30))
            guard !isTooMuch, !isStillTooMuch else { return nil }
            number = sum
            index += 1
        }
        return index > start ? number : nil
    }

    // MARK: - Other lines

    /// Parses a line of words; `nil` if the answer goes on.
    private mutating func text(_ line: String, as form: Form) throws(MemcachedError) -> MemcachedReply? {
        if let reply = try Self.failure(line, as: form) { return reply }
        switch form {
        case .meta: break
        case .version:
            guard line.hasPrefix("VERSION ") else { break }
            var reply = MemcachedReply(.done)
            reply.text = String(line.dropFirst(8))
            return reply
        case .login: if line == "STORED" { return MemcachedReply(.done) }
        case .keys(let receive):
            if line == "END" { return MemcachedReply(.done) }
            // Newer servers begin with this line.
            if line == "OK" { return nil }
            guard line.hasPrefix("key=") else { break }
            receive(line.dropFirst(4).prefix { $0 != " " })
            return nil
        case .statistics:
            if line == "END" {
                var reply = MemcachedReply(.done)
                swap(&reply.statistics, &self.statistics)
                return reply
            }
            let parts = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count >= 2, parts[0] == "STAT", self.statistics.count < Self.mostStatistics else { break }
            self.statistics[String(parts[1])] = parts.count == 3 ? String(parts[2]) : ""
            return nil
        }
        throw Self.unreadable("an answer to another command")
    }

    /// Returns the answer for a line that reports an error; `nil` for any other line.
    ///
    /// After a command that the server does not understand, it may take a value for further commands. Only errors that
    /// leave no doubt about the next answer are answers; the others are thrown.
    private static func failure(_ line: String, as form: Form) throws(MemcachedError) -> MemcachedReply? {
        if line.hasPrefix("SERVER_ERROR ") || line.hasPrefix("BUSY") {
            var reply = MemcachedReply(.failed)
            reply.text = String(line.hasPrefix("BUSY") ? line[...] : line.dropFirst(13))
            return reply
        }
        guard line.hasPrefix("CLIENT_ERROR") || line.hasPrefix("ERROR") else { return nil }
        if line.contains("unauthenticated") {
            throw MemcachedError(.refused, message: "the Memcached server requires a user and a password")
        }
        if case .login = form {
            throw MemcachedError(.refused, message: "the Memcached server refuses the user or the password")
        }
        throw MemcachedError(.refused, message: "the Memcached server does not accept a command (\(line.prefix(80)))")
    }

    private static func unreadable(_ what: String) -> MemcachedError {
        MemcachedError(.unreadable, message: "the Memcached server sent \(what); check that it is Memcached")
    }
}
