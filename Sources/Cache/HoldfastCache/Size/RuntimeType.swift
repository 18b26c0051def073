// SPDX-License-Identifier: Apache-2.0

/// What the Swift runtime knows about a type.
///
/// Uses the entry points behind the standard library's `_forEachField`, the flags of the value witness table, and the
/// descriptors of enumerations. All are part of Swift's stable ABI (`docs/ABI/TypeMetadata.rst` in Swift's repository).
struct RuntimeType {
    /// The kinds of metadata that a layout tells apart.
    enum Kind: UInt {
        case `class` = 0
        case structure = 0x200
        case enumeration = 0x201
        case optional = 0x202
        case tuple = 0x301
        case existential = 0x303
        case metatype = 0x304
        case extendedExistential = 0x307
    }

    /// A stored property, or an element of a tuple.
    struct Field {
        let name: String?
        let type: RuntimeType
        let offset: Int
        /// Whether it is neither `weak` nor `unowned`.
        let isStrong: Bool
        let isVariable: Bool

        /// Whether it can be copied; the runtime reports most properties that cannot as `Void`.
        var isCopyable: Bool { self.type.isCopyable && self.type.type != Void.self }
    }

    /// The start of a value witness table.
    private struct Witnesses {
        let functions: (UInt, UInt, UInt, UInt, UInt, UInt, UInt, UInt)
        let size: Int
        let stride: Int
        let flags: UInt32
    }

    let type: Any.Type

    init(_ type: Any.Type) { self.type = type }

    /// The kind; `nil` for others, such as functions and classes of Objective-C.
    var kind: Kind? { Kind(rawValue: metadataKind(self.type)) }
    /// The bytes of a value.
    var size: Int { self.witnesses.size }
    /// Whether values have no references.
    var isTrivial: Bool { self.witnesses.flags & 0x1_0000 == 0 }
    /// Whether values can be copied.
    ///
    /// The flags of an optional do not say that, but only one that can be copied has a conformance.
    var isCopyable: Bool {
        self.kind == .optional ? self.type is any HeapContainer.Type : self.witnesses.flags & 0x80_0000 == 0
    }

    /// The word before the metadata points to the table.
    private var witnesses: Witnesses {
        unsafeBitCast(self.type, to: UnsafePointer<UnsafePointer<Witnesses>>.self)[-1].pointee
    }

    /// The fields of a structure, tuple or class, inherited ones included.
    var fields: [Field] {
        (0..<fieldCount(self.type)).map { index in
            var details = FieldDetails()
            let type = fieldType(self.type, index: index, details: &details)
            defer { details.freeName?(details.name) }
            return Field(
                name: details.name.map { String(cString: $0) },
                type: RuntimeType(type),
                offset: fieldOffset(self.type, index: index),
                isStrong: details.isStrong,
                isVariable: details.isVariable
            )
        }
    }

    /// Whether the runtime's description may not apply to a stored value.
    ///
    /// The compiler stores a metatype such as `Int.Type` in no bytes, also within a tuple or an optional, while the
    /// runtime expects a word. Reading at the runtime's offsets would crash, and so does `Mirror`.
    var hasUncertainLayout: Bool {
        switch self.kind {
        case .metatype: true
        case .tuple: self.fields.contains(where: \.type.hasUncertainLayout)
        case .optional: self.hasUncertainPayload
        default: false
        }
    }

    /// Whether the payload of a case of an enumeration has an unknown type or an uncertain layout.
    var hasUncertainPayload: Bool {
        // The metadata has the kind, the descriptor and the generic arguments.
        let metadata = unsafeBitCast(self.type, to: UnsafePointer<UnsafeRawPointer>.self)
        guard let cases = (metadata[1] + 16).relativeTarget else { return true }
        // After a head of 16 bytes, each case has flags, the mangled type of its payload, and a name.
        return (0..<Int(cases.load(fromByteOffset: 12, as: UInt32.self))).contains { index in
            guard let name = (cases + 16 + 12 * index + 4).relativeTarget?.assumingMemoryBound(to: UInt8.self) else {
                return false
            }
            // A byte below 0x20 precedes a relative or an absolute pointer, which can contain zeros.
            var length = 0
            while name[length] != 0 { length += name[length] < 0x18 ? 5 : name[length] < 0x20 ? 9 : 1 }
            let payload = _getTypeByMangledNameInContext(
                name,
                UInt(length),
                genericContext: metadata[1],
                genericArguments: metadata + 2
            )
            return payload.map { RuntimeType($0).hasUncertainLayout } ?? true
        }
    }
}

extension UnsafeRawPointer {
    /// The target of the 32-bit offset at this address; `nil` if it is 0.
    fileprivate var relativeTarget: UnsafeRawPointer? {
        let offset = Int(self.load(as: Int32.self))
        return offset == 0 ? nil : self + offset
    }
}

/// The runtime's `_FieldReflectionMetadata`.
private struct FieldDetails {
    var name: UnsafePointer<CChar>?
    var freeName: (@convention(c) (UnsafePointer<CChar>?) -> Void)?
    var isStrong = false
    var isVariable = true
}

@_silgen_name("swift_getMetadataKind")
private func metadataKind(_ type: Any.Type) -> UInt

@_silgen_name("swift_reflectionMirror_recursiveCount")
private func fieldCount(_ type: Any.Type) -> Int

@_silgen_name("swift_reflectionMirror_recursiveChildMetadata")
private func fieldType(_ type: Any.Type, index: Int, details: UnsafeMutablePointer<FieldDetails>) -> Any.Type

@_silgen_name("swift_reflectionMirror_recursiveChildOffset")
private func fieldOffset(_ type: Any.Type, index: Int) -> Int
