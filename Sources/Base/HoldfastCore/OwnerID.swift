// SPDX-License-Identifier: Apache-2.0

/// The identity of a process that requests or holds locks, with the details that an operator needs to find it.
///
/// Immutable and cheap to copy.
public struct ProcessIdentity: Sendable, Hashable {
    private final class Storage: Sendable {
        let instance: UInt64
        let host: String
        let pid: Int32
        let started: UInt64
        let program: String

        init(instance: UInt64, host: String, pid: Int32, started: UInt64, program: String) {
            self.instance = instance
            self.host = host
            self.pid = pid
            self.started = started
            self.program = program
        }
    }

    private let storage: Storage

    /// Creates an identity.
    ///
    /// - Parameters:
    ///   - instance: A random number for each lock service of a process.
    ///   - host: The host name of the machine.
    ///   - pid: The process id.
    ///   - started: The start time of the process: on Linux field 22 of `/proc/PID/stat`, in clock ticks since boot.
    ///     Together with the pid, it distinguishes the process from a later one with the same pid. 0 when unknown.
    ///   - program: The name of the program.
    public init(instance: UInt64, host: String, pid: Int32, started: UInt64, program: String) {
        self.storage = Storage(instance: instance, host: host, pid: pid, started: started, program: program)
    }

    /// A random number for each lock service of a process.
    public var instance: UInt64 { self.storage.instance }
    /// The host name of the machine.
    public var host: String { self.storage.host }
    /// The process id.
    public var pid: Int32 { self.storage.pid }
    /// The start time of the process in clock ticks since boot; 0 when unknown.
    public var started: UInt64 { self.storage.started }
    /// The name of the program.
    public var program: String { self.storage.program }

    /// The process in the form `program[pid]@host`.
    package var name: String { "\(self.program)[\(self.isDetached ? "detached" : String(self.pid))]@\(self.host)" }

    /// Compares the random instance numbers.
    public static func == (left: ProcessIdentity, right: ProcessIdentity) -> Bool { left.instance == right.instance }

    /// Hashes the instance number.
    public func hash(into hasher: inout Hasher) { hasher.combine(self.instance) }
}

/// The owner of locks and requests: one chain of work in one process.
///
/// Ownership does not depend on threads or tasks. A scoped lock passes its owner to the work inside it, so that nested
/// locks belong to the same owner. Deadlock detection uses owners to connect requests and grants. An owner id is not
/// secret; `holdfast ls` shows it.
public struct OwnerID: Sendable, Hashable {
    /// The process.
    public let process: ProcessIdentity
    /// The number of this owner within its lock service.
    public let serial: UInt64
    /// A name set by the caller, such as the name of a job.
    ///
    /// At most 128 bytes are kept, and control characters are removed.
    public let label: String?

    /// The largest length of a label in bytes.
    ///
    /// Labels are sent with every request.
    public static let maximumLabelLength = 128

    /// Creates an owner.
    ///
    /// - Parameters:
    ///   - process: The process.
    ///   - serial: The number of this owner within its lock service.
    ///   - label: A human-readable name. It is truncated to ``maximumLabelLength`` bytes, and control characters are
    ///     removed.
    public init(process: ProcessIdentity, serial: UInt64, label: String? = nil) {
        self.process = process
        self.serial = serial
        self.label = label.map(Self.cleaned)
    }

    /// Compares process and serial number.
    ///
    /// The label is ignored.
    public static func == (left: OwnerID, right: OwnerID) -> Bool {
        left.serial == right.serial && left.process == right.process
    }

    /// Hashes process and serial number.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(self.process)
        hasher.combine(self.serial)
    }

    /// Whether a label is stored unchanged.
    package static func carries(_ label: String) -> Bool {
        label.utf8.count <= Self.maximumLabelLength && label.unicodeScalars.allSatisfy(Self.isKept)
    }

    private static func isKept(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value >= 0x20 && scalar.value != 0x7F && !(0x80...0x9F).contains(scalar.value)
    }

    private static func cleaned(_ label: String) -> String {
        if label.utf8.count <= maximumLabelLength, label.unicodeScalars.allSatisfy(Self.isKept) { return label }
        var result = ""
        for scalar in label.unicodeScalars where Self.isKept(scalar) {
            guard result.utf8.count + UTF8.width(scalar) <= maximumLabelLength else { break }
            result.unicodeScalars.append(scalar)
        }
        return result
    }
}

extension OwnerID: CustomStringConvertible {
    /// The short id: the instance number of the process in hexadecimal digits, a dash, and the serial number.
    public var id: String { "\(Hex.text(of: self.process.instance))-\(self.serial)" }

    /// Parses an ``id``.
    package static func parse(id: String) -> (instance: UInt64, serial: UInt64)? {
        let parts = id.utf8.split(separator: UInt8(ascii: "-"))
        guard parts.count == 2, let instance = Hex.word(parts[0]), let serial = UInt64(Substring(parts[1])) else {
            return nil
        }
        return (instance, serial)
    }

    /// The owner in the form `program[pid]@host`, followed by the label if there is one.
    public var description: String {
        let process = self.process.name
        return self.label.map { "\(process) (\($0))" } ?? process
    }
}

extension OwnerID: Codable {
    private enum CodingKeys: String, CodingKey {
        case id
        case host
        case pid
        case started
        case program
        case label
    }

    /// Decodes an object with `id`, `host`, `pid`, `started`, `program` and optionally `label`.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        let id = try container.decode(String.self, forKey: .id)
        guard let (instance, serial) = Self.parse(id: id) else {
            throw DecodingError.dataCorruptedError(forKey: .id, in: container, debugDescription: "not an owner's id")
        }
        self.init(
            process: ProcessIdentity(
                instance: instance,
                host: try container.decode(String.self, forKey: .host),
                pid: try container.decode(Int32.self, forKey: .pid),
                started: try container.decode(UInt64.self, forKey: .started),
                program: try container.decode(String.self, forKey: .program)
            ),
            serial: serial,
            label: try container.decodeIfPresent(String.self, forKey: .label)
        )
    }

    /// Encodes an object with `id`, `host`, `pid`, `started`, `program` and optionally `label`.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(self.id, forKey: .id)
        try container.encode(self.process.host, forKey: .host)
        try container.encode(self.process.pid, forKey: .pid)
        try container.encode(self.process.started, forKey: .started)
        try container.encode(self.process.program, forKey: .program)
        try container.encodeIfPresent(self.label, forKey: .label)
    }
}
