// SPDX-License-Identifier: Apache-2.0

/// A type that states how much memory it keeps, in place of the estimate of the cache.
///
/// The estimate does not read the `var` properties of a class, the content of a `Mutex`, what a closure captures, or
/// memory behind a pointer. Conform if a key or value, or any part of one, keeps much memory there:
///
/// ```swift
/// final class Basket: MemorySized, Sendable {
///     let items = Mutex<[String]>([])
///     var heapBytes: Int { estimatedHeapBytes(of: self.items.withLock { $0 }) }
/// }
/// ```
public protocol MemorySized: SendableMetatype {
    /// The bytes that the properties keep on the heap, without the value or instance itself.
    ///
    /// Called on any thread, and without a lock of the cache. Do not pass ``estimatedHeapBytes(of:)`` anything that refers
    /// back to `self`, which would call this property again.
    var heapBytes: Int { get }
}

/// Estimates the bytes that a value keeps on the heap, in the way in which caches do.
///
/// The work is bounded: large collections are sampled, and very deep or large graphs are counted in part.
///
/// It follows strings, `Data`, collections, optionals, structures, tuples, enumerations, values of protocol types and
/// the `let` properties of classes, and adds what the allocator rounds up. An instance or large buffer is counted once
/// in a value, and in full for each entry that has it.
///
/// A collection is estimated from up to 128 elements, and from fewer after the first 2,000 parts of a value. The
/// estimate is too small for:
///
/// - `var` properties of a class, a `Mutex`, closures, pointers, and an enumeration with a custom mirror. A
///   `ByteBuffer` of any size counts about 60 bytes; use the weigher `{ _, buffer in buffer.storageCapacity }`.
/// - a distributed actor, a tuple or enumeration with a metatype such as `Int.Type`, and the properties after an
///   optional `Mutex` in a generic class.
/// - an `ArraySlice` or a slice of `Data`, which keeps more storage than it shows. A `Substring` counts its whole
///   string.
/// - more than 64 levels, or about 8,000 parts outside of collections. An optional is a level, so a linked list counts
///   32 nodes.
///
/// - Parameter value: The value; other threads may change the `var` properties of its classes meanwhile.
/// - Returns: The bytes, with those that the allocator adds, and without `MemoryLayout.size(ofValue:)`.
public func estimatedHeapBytes<Value>(of value: Value) -> Int {
    var walk = HeapWalk()
    return HeapWalk.whole(walk.bytes(of: value, layout: TypeLayout.of(Value.self)))
}
