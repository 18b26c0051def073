// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Where an encoder or decoder is in a value.
///
/// The keys are only collected for an error.
indirect enum PickleCodingPath {
    case root
    case inner(any CodingKey, parent: PickleCodingPath, depth: Int)

    /// The number of keys.
    var depth: Int {
        switch self {
        case .root: 0
        case .inner(_, _, let depth): depth
        }
    }

    /// The keys from the outermost to the innermost.
    var keys: [any CodingKey] {
        var (path, result) = (self, [any CodingKey]())
        while case .inner(let key, let parent, _) = path {
            result.append(key)
            path = parent
        }
        return result.reversed()
    }

    /// The path of what is inside.
    func appending(_ key: any CodingKey) -> Self { .inner(key, parent: self, depth: self.depth + 1) }

    /// The path of an element.
    func appending(index: Int) -> Self { self.appending(AnyCodingKey(intValue: index)) }
}

/// Which keys a dictionary of Python has.
package enum PickleKeyStyle {
    /// The names of properties.
    case names
    /// The strings of a Swift dictionary.
    case strings
    /// The integers of a Swift dictionary.
    case integers
    /// The strings that the keys of a Swift dictionary make of themselves as `CodingKeyRepresentable`.
    case codingKeys
    /// Any other keys of a Swift dictionary, which encodes itself as a list of keys and values.
    case pairs
    /// The elements of a Swift set.
    case set

    /// The style of a Swift type.
    package static func of(_ type: Any.Type) -> Self {
        (type as? any PickleKeyedByValues.Type)?.pickleKeyStyle ?? .names
    }

    /// The key in Python.
    func value(of key: some CodingKey) -> PythonValue {
        if self == .integers, let integer = key.intValue { return .int(integer) }
        return .text(key.stringValue)
    }
}

/// A Swift dictionary or set.
private protocol PickleKeyedByValues {
    static var pickleKeyStyle: PickleKeyStyle { get }
}

extension Dictionary: PickleKeyedByValues {
    fileprivate static var pickleKeyStyle: PickleKeyStyle {
        if Key.self == String.self { return .strings }
        if Key.self == Int.self { return .integers }
        return Key.self is any CodingKeyRepresentable.Type ? .codingKeys : .pairs
    }
}

extension Set: PickleKeyedByValues {
    fileprivate static var pickleKeyStyle: PickleKeyStyle { .set }
}
