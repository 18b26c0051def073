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
/// - Parameter value: The value; other threads may change the `var` properties of its classes meanwhile.
/// - Returns: The bytes, with those that the allocator adds, and without `MemoryLayout.size(ofValue:)`.
public func estimatedHeapBytes<Value>(of value: Value) -> Int {
    var walk = HeapWalk()
    return HeapWalk.whole(walk.bytes(of: value, layout: TypeLayout.of(Value.self)))
}
