// SPDX-License-Identifier: Apache-2.0

/// A growing buffer that writes MessagePack's scalars, strings and headers.
///
/// Writes go through a pointer. Each of them first makes room for all of its bytes.
struct MessagePackBytes: ~Copyable {
    private(set) var count = 0
    private var capacity: Int
    private var start: UnsafeMutableRawPointer

    init(capacity: Int) {
        self.capacity = capacity
        self.start = .allocate(byteCount: capacity, alignment: 8)
    }

    deinit { self.start.deallocate() }

    /// The bytes for the duration of a call.
    var view: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: self.start, count: self.count) }

    /// A copy of the bytes.
    var array: [UInt8] { Array(self.view) }

    // MARK: - Changes of what is written

    /// Drops everything from an offset.
    mutating func truncate(to count: Int) { self.count = min(count, self.count) }

    /// Makes room for bytes in the middle, whose content is undefined until ``replace(at:with:)``.
    mutating func insert(count: Int, at offset: Int) {
        self.reserve(count)
        (self.start + offset + count).copyMemory(from: self.start + offset, byteCount: self.count - offset)
        self.count += count
    }

    /// Moves bytes to an offset that exists already.
    mutating func move(_ range: Range<Int>, to offset: Int) {
        (self.start + offset).copyMemory(from: self.start + range.lowerBound, byteCount: range.count)
    }

    /// Overwrites bytes that exist already.
    mutating func replace(at offset: Int, with bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress, !bytes.isEmpty else { return }
        (self.start + offset).copyMemory(from: source, byteCount: bytes.count)
    }

    /// Makes room at the end, whose content is undefined until it is replaced.
    mutating func extend(by count: Int) {
        self.reserve(count)
        self.count += count
    }

    @inline(__always)
    private mutating func reserve(_ more: Int) {
        if self.capacity - self.count < more { self.grow(more) }
    }

    @inline(never)
    private mutating func grow(_ more: Int) {
        let capacity = max(2 * self.capacity, self.count + more)
        let larger = UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 8)
        larger.copyMemory(from: self.start, byteCount: self.count)
        self.start.deallocate()
        (self.start, self.capacity) = (larger, capacity)
    }

    // MARK: - Values

    @inline(__always)
    mutating func write(byte: UInt8) {
        self.reserve(1)
        self.start.storeBytes(of: byte, toByteOffset: self.count, as: UInt8.self)
        self.count += 1
    }

    /// Writes a first byte and a number in network order.
    @inline(__always)
    mutating func write<Number: FixedWidthInteger & BitwiseCopyable>(_ first: UInt8, number: Number) {
        let size = MemoryLayout<Number>.size
        self.reserve(1 + size)
        self.start.storeBytes(of: first, toByteOffset: self.count, as: UInt8.self)
        self.start.storeBytes(of: number.bigEndian, toByteOffset: self.count + 1, as: Number.self)
        self.count += 1 + size
    }

    /// Writes an integer in its shortest form.
    @inline(__always)
    mutating func write(unsigned value: UInt64) {
        if value < 0x80 { return self.write(byte: UInt8(truncatingIfNeeded: value)) }
        if value <= 0xff { return self.write(MessagePackFormat.uint8, number: UInt8(truncatingIfNeeded: value)) }
        if value <= 0xffff { return self.write(MessagePackFormat.uint16, number: UInt16(truncatingIfNeeded: value)) }
        if value <= 0xffff_ffff {
            return self.write(MessagePackFormat.uint32, number: UInt32(truncatingIfNeeded: value))
        }
        self.write(MessagePackFormat.uint64, number: value)
    }

    /// Writes an integer in its shortest form.
    @inline(__always)
    mutating func write(signed value: Int64) {
        if value >= 0 { return self.write(unsigned: UInt64(truncatingIfNeeded: value)) }
        if value >= -32 { return self.write(byte: UInt8(truncatingIfNeeded: value)) }
        if value >= -0x80 { return self.write(MessagePackFormat.int8, number: Int8(truncatingIfNeeded: value)) }
        if value >= -0x8000 { return self.write(MessagePackFormat.int16, number: Int16(truncatingIfNeeded: value)) }
        if value >= -0x8000_0000 {
            return self.write(MessagePackFormat.int32, number: Int32(truncatingIfNeeded: value))
        }
        self.write(MessagePackFormat.int64, number: value)
    }

    /// Writes a string of less than 4 GiB.
    @inline(__always)
    mutating func write(text: String) {
        let isWritten: Void? = text.utf8.withContiguousStorageIfAvailable {
            self.write(utf8: UnsafeRawBufferPointer($0))
        }
        if isWritten == nil { Array(text.utf8).withUnsafeBytes { self.write(utf8: $0) } }
    }

    @inline(__always)
    private mutating func write(utf8: UnsafeRawBufferPointer) {
        let count = utf8.count
        if count < 32 {
            self.write(byte: MessagePackFormat.fixedText | UInt8(truncatingIfNeeded: count))
        } else if count <= 0xff {
            self.write(MessagePackFormat.text8, number: UInt8(truncatingIfNeeded: count))
        } else if count <= 0xffff {
            self.write(MessagePackFormat.text16, number: UInt16(truncatingIfNeeded: count))
        } else {
            self.write(MessagePackFormat.text32, number: UInt32(truncatingIfNeeded: count))
        }
        self.write(raw: utf8)
    }

    /// Writes bytes of less than 4 GiB with the header of binary data.
    mutating func write(binary: UnsafeRawBufferPointer) {
        let count = binary.count
        if count <= 0xff {
            self.write(MessagePackFormat.binary8, number: UInt8(truncatingIfNeeded: count))
        } else if count <= 0xffff {
            self.write(MessagePackFormat.binary16, number: UInt16(truncatingIfNeeded: count))
        } else {
            self.write(MessagePackFormat.binary32, number: UInt32(truncatingIfNeeded: count))
        }
        self.write(raw: binary)
    }

    /// Writes bytes as they are.
    @inline(__always)
    mutating func write(raw: UnsafeRawBufferPointer) {
        guard let source = raw.baseAddress else { return }
        self.reserve(raw.count)
        (self.start + self.count).copyMemory(from: source, byteCount: raw.count)
        self.count += raw.count
    }

    /// Writes a timestamp in its shortest form.
    mutating func write(_ timestamp: MessagePackTimestamp) {
        let seconds = UInt64(bitPattern: timestamp.seconds)
        if timestamp.nanoseconds == 0, seconds <= 0xffff_ffff {
            self.write(byte: MessagePackFormat.fixedExtension4)
            self.write(MessagePackFormat.timestampType, number: UInt32(truncatingIfNeeded: seconds))
        } else if seconds < 1 << 34 {
            self.write(byte: MessagePackFormat.fixedExtension8)
            self.write(MessagePackFormat.timestampType, number: UInt64(timestamp.nanoseconds) << 34 | seconds)
        } else {
            self.write(MessagePackFormat.extension8, number: 12 as UInt8)
            self.write(MessagePackFormat.timestampType, number: timestamp.nanoseconds)
            self.extend(by: 8)
            withUnsafeBytes(of: seconds.bigEndian) { self.replace(at: self.count - 8, with: $0) }
        }
    }

    /// Completes the header of a container, for which one byte was written at its start.
    mutating func finishHeader(at offset: Int, fixed: UInt8, count: Int) {
        if count < 16 {
            self.start.storeBytes(of: fixed | UInt8(truncatingIfNeeded: count), toByteOffset: offset, as: UInt8.self)
            return
        }
        // The headers with 2 and 4 bytes follow each other: dc, dd for arrays and de, df for maps.
        let short = fixed == MessagePackFormat.fixedMap ? MessagePackFormat.map16 : MessagePackFormat.array16
        let isShort = count <= 0xffff
        self.insert(count: isShort ? 2 : 4, at: offset + 1)
        self.start.storeBytes(of: isShort ? short : short + 1, toByteOffset: offset, as: UInt8.self)
        if isShort {
            self.start.storeBytes(
                of: UInt16(truncatingIfNeeded: count).bigEndian,
                toByteOffset: offset + 1,
                as: UInt16.self
            )
        } else {
            self.start.storeBytes(
                of: UInt32(truncatingIfNeeded: count).bigEndian,
                toByteOffset: offset + 1,
                as: UInt32.self
            )
        }
    }
}
