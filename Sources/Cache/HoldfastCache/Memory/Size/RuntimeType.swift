// SPDX-License-Identifier: Apache-2.0

/// What the Swift runtime knows about a type.
///
/// Uses the entry points behind the standard library's `_forEachField`, and the flags of the value witness table. Both
/// are part of Swift's stable ABI (`docs/ABI/TypeMetadata.rst` in Swift's repository).
struct RuntimeType {
    /// The kinds of metadata that a layout tells apart.
    enum Kind: UInt {
        case `class` = 0
        case structure = 0x200
        case enumeration = 0x201
        case tuple = 0x301
        case existential = 0x303
        case metatype = 0x304
        case extendedExistential = 0x307
    }

    /// A stored property, or an element of a tuple.
    struct Field {
        let type: RuntimeType
        let offset: Int
        /// Whether it is neither `weak` nor `unowned`.
        let isStrong: Bool
        let isVariable: Bool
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
    var isCopyable: Bool { self.witnesses.flags & 0x80_0000 == 0 }

    /// The word before the metadata points to the table.
    private var witnesses: Witnesses {
        unsafeBitCast(self.type, to: UnsafePointer<UnsafePointer<Witnesses>>.self)[-1].pointee
    }

    /// The fields of a structure, tuple or class, inherited ones included.
    var fields: [Field] {
        (0..<fieldCount(self.type)).map { index in
            var details = FieldDetails()
            let type = fieldType(self.type, index: index, details: &details)
            details.freeName?(details.name)
            return Field(
                type: RuntimeType(type),
                offset: fieldOffset(self.type, index: index),
                isStrong: details.isStrong,
                isVariable: details.isVariable
            )
        }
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
