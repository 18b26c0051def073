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

    /// A case of an enumeration.
    struct Case {
        let name: String
        let hasPayload: Bool
        /// `nil` without one, or if its type is unknown.
        let payload: RuntimeType?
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
        self.cases?.contains { $0.hasPayload && $0.payload?.hasUncertainLayout ?? true } ?? true
    }

    /// The cases of an enumeration, those with payloads first; `nil` if the program was compiled without their names.
    var cases: [Case]? {
        // The metadata has the kind, the descriptor and the generic arguments.
        let metadata = unsafeBitCast(self.type, to: UnsafePointer<UnsafeRawPointer>.self)
        guard let cases = (metadata[1] + 16).relativeTarget else { return nil }
        // After a head of 16 bytes, each case has flags, the mangled type of its payload, and a name.
        return (0..<Int(cases.load(fromByteOffset: 12, as: UInt32.self))).map { index in
            let record = cases + 16 + 12 * index
            let name = (record + 8).relativeTarget.map { String(cString: $0.assumingMemoryBound(to: CChar.self)) } ?? ""
            guard let mangled = (record + 4).relativeTarget?.assumingMemoryBound(to: UInt8.self) else {
                return Case(name: name, hasPayload: false, payload: nil)
            }
            // A byte below 0x20 precedes a relative or an absolute pointer, which can contain zeros.
            var length = 0
            while mangled[length] != 0 { length += mangled[length] < 0x18 ? 5 : mangled[length] < 0x20 ? 9 : 1 }
            let payload = _getTypeByMangledNameInContext(
                mangled,
                UInt(length),
                genericContext: metadata[1],
                genericArguments: metadata + 2
            )
            return Case(name: name, hasPayload: true, payload: payload.map(RuntimeType.init))
        }
    }

    /// The values of an enumeration without payloads by the names of their cases; empty for any other type.
    ///
    /// Up to 256 cases, such a value is a byte with the number of its case.
    var valuesOfCases: [(name: String, value: Any)] {
        guard self.kind == .enumeration, self.isCopyable, let cases = self.cases, !cases.contains(where: \.hasPayload),
            self.size == (cases.count <= 1 ? 0 : 1), cases.count <= 256
        else { return [] }
        #if canImport(ObjectiveC)
        // The values of an `@objc` enumeration are its raw values.
        if self.type is any RawRepresentable<Int8>.Type || self.type is any RawRepresentable<UInt8>.Type { return [] }
        #endif
        return cases.enumerated().map { number, one in
            func value<Enumeration>(of type: Enumeration.Type) -> Any {
                withUnsafeBytes(of: UInt8(number)) { $0.load(as: type) }
            }
            return (one.name, _openExistential(self.type, do: value))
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
