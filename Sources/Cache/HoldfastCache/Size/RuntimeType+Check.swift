// SPDX-License-Identifier: Apache-2.0

extension RuntimeType {
    private struct SampleStructure {
        let flag: UInt8
        var text: String
    }

    private final class SampleClass {
        let number = 0
        weak var other: SampleClass?
    }

    /// Whether this runtime describes some sample types as the compiler does.
    ///
    /// If not, its descriptions must not be used to read memory.
    static let isUnderstood = Self.understandsStructures && Self.understandsClasses && Self.understandsEnumerations

    private static var understandsStructures: Bool {
        let sample = RuntimeType(SampleStructure.self)
        guard sample.kind == .structure, sample.size == MemoryLayout<SampleStructure>.size, sample.isCopyable,
            !sample.isTrivial, RuntimeType(Int.self).isTrivial
        else { return false }
        let fields = sample.fields
        return fields.map(\.offset) == [0, MemoryLayout<SampleStructure>.offset(of: \.text)]
            && fields.map(\.isVariable) == [false, true] && fields.last?.type.type == String.self
    }

    private static var understandsClasses: Bool {
        let sample = RuntimeType(SampleClass.self)
        guard sample.kind == .class else { return false }
        let fields = sample.fields
        return fields.first?.offset == HeapWalk.objectHeader && fields.map(\.isStrong) == [true, false]
    }

    private static var understandsEnumerations: Bool {
        RuntimeType(Int.Type?.self).hasUncertainLayout && !RuntimeType(String?.self).hasUncertainLayout
    }
}
