// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The places in a value or a class instance that can refer to the heap.
///
/// Made once for each type, from its description in the Swift runtime. `Mirror` is not enough: it does not tell `let`
/// from `var`, and copying a `var` of a class while another thread sets it can retain memory that was freed. A layout
/// therefore has only the `let` properties of a class, which never change once the instance is shared.
final class TypeLayout: Sendable {
    /// How a part is measured.
    enum Kind: Sendable {
        case string
        /// A type that states its size.
        case sized(any MemorySized.Type)
        /// An optional, a collection or `Data`.
        case container(any HeapContainer.Type)
        /// A strong reference to an instance of a class.
        case object
        /// An enumeration with payloads.
        case enumeration(Any.Type)
        /// A value of a protocol type, or `Any`.
        case existential(Any.Type)
        /// Something that may refer to the heap, and cannot be read safely.
        case unreadable
    }

    /// A part at an offset in bytes.
    struct Part: Sendable {
        let offset: Int
        let kind: Kind
    }

    /// The parts, with those of nested structures and tuples; empty for types such as `Int`.
    let parts: [Part]
    /// The bytes of the value or instance itself.
    let size: Int
    /// Whether the instances of a class state their size.
    let isSizedObject: Bool

    private init(parts: [Part], size: Int, isSizedObject: Bool = false) {
        self.parts = parts
        self.size = size
        self.isSizedObject = isSizedObject
    }

    private static let values = Mutex<[ObjectIdentifier: TypeLayout]>([:])
    private static let instances = Mutex<[ObjectIdentifier: TypeLayout]>([:])

    /// The layout of the values of a type; for a class, that of a reference.
    static func of(_ type: Any.Type) -> TypeLayout {
        guard RuntimeType.isUnderstood else { return TypeLayout(parts: [Part(offset: 0, kind: .unreadable)], size: 0) }
        if let known = Self.values.withLock({ $0[ObjectIdentifier(type)] }) { return known }
        let layout = TypeLayout(parts: Self.parts(of: RuntimeType(type), at: 0), size: RuntimeType(type).size)
        Self.values.withLock { $0[ObjectIdentifier(type)] = layout }
        return layout
    }

    /// The layout of the instances of a class.
    static func ofInstances(of type: AnyClass) -> TypeLayout {
        if let known = Self.instances.withLock({ $0[ObjectIdentifier(type)] }) { return known }
        let fields = RuntimeType(type).kind == .class ? RuntimeType(type).fields : []
        let certain = Self.certainFields(fields)
        let parts = fields.enumerated().filter(\.element.isStrong).flatMap { index, field in
            let parts = Self.parts(of: field.type, at: field.offset)
            let isUnreadable = (field.isVariable || index >= certain) && !parts.isEmpty || !field.isCopyable
            return isUnreadable ? [Part(offset: field.offset, kind: .unreadable)] : parts
        }
        let size = fields.map { $0.offset + $0.type.size }.max() ?? HeapWalk.objectHeader
        let layout = TypeLayout(parts: parts, size: size, isSizedObject: type is any MemorySized.Type)
        Self.instances.withLock { $0[ObjectIdentifier(type)] = layout }
        return layout
    }

    /// The number of the first fields of a class that each instance has where the runtime says.
    private static func certainFields(_ fields: [RuntimeType.Field]) -> Int {
        // The instance that stands for a remote distributed actor has no storage for the properties of its type.
        if fields.first?.name?.first == "$", fields.contains(where: { $0.name == "actorSystem" }) { return 0 }
        // The runtime lays out generic classes itself, and gives an optional `Mutex` another size than optimized code does.
        return fields.prefix { $0.type.kind != .optional || $0.type.isCopyable }.count
    }

    private static func parts(of runtime: RuntimeType, at offset: Int) -> [Part] {
        func only(_ kind: Kind) -> [Part] { [Part(offset: offset, kind: kind)] }
        let type = runtime.type
        if type == Void.self { return [] }
        // A `Mutex` changes although its property is a `let`.
        guard runtime.isCopyable else { return only(.unreadable) }
        if runtime.hasUncertainLayout { return runtime.isTrivial ? [] : only(.unreadable) }
        if runtime.kind == .class { return only(.object) }
        if runtime.kind == .existential || runtime.kind == .extendedExistential {
            return runtime.isTrivial ? [] : only(.existential(type))
        }
        if let sized = type as? any MemorySized.Type { return only(.sized(sized)) }
        if type == String.self { return only(.string) }
        if type is any _Pointer.Type || type == OpaquePointer.self { return only(.unreadable) }
        if let container = type as? any HeapContainer.Type {
            return container.isInline ? [] : only(.container(container))
        }
        switch runtime.kind {
        case .structure, .tuple:
            let fields = runtime.fields
            if fields.isEmpty { break }
            return fields.filter(\.isStrong).flatMap { Self.parts(of: $0.type, at: offset + $0.offset) }
        // A custom mirror is code that may read anything.
        case .enumeration where !runtime.isTrivial && !(type is any CustomReflectable.Type):
            if !runtime.hasUncertainPayload { return only(.enumeration(type)) }
        default: break
        }
        return runtime.isTrivial ? [] : only(.unreadable)
    }
}
