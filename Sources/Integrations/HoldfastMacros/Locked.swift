// SPDX-License-Identifier: Apache-2.0

#if Macros
/// Runs the body of a function while a lock is held.
///
/// ```swift
/// actor Warehouse {
///     let locks: LockService
///
///     @Locked("stock/{shelf}", waitingAtMost: .seconds(5))
///     func take(_ amount: Int, from shelf: String) async throws -> Int {
///         let left = try await self.database.stock(of: shelf) - amount
///         try await self.database.setStock(left, of: shelf, fencedBy: lease.fencingToken)
///         return left
///     }
/// }
/// ```
///
/// The name of the lock is a string with parameters in braces. The braces can also contain a member of a parameter
/// (`{order.id}`) or of the type (`{self.region}`). A value is a ``CacheKey``, a `UUID`, a `Bool` or an optional
/// ``CacheKey``. For text, numbers and UUIDs, the name is the same as in `withLock("stock/\(shelf)")`. For other keys,
/// such as an enumeration, the macro uses `cacheKey`: write `"stock/\(area.cacheKey)"` to take the same lock.
///
/// The macro takes the lock service from the property `locks` of the type, or from a global variable `locks` if the
/// function is not in a type. ``Locked(_:on:mode:lease:waitingAtMost:label:)`` uses another lock service. The settings
/// and the errors are those of
/// ``LockService/withLock(_:mode:lease:waitingAtMost:priority:fairness:lockDelay:label:options:_:)``.
///
/// In the body, `lease` is the ``Lease`` of the lock. If the lease is lost, the task of the body is cancelled before
/// another holder can acquire the lock.
///
/// If several macros replace the body of a function, Swift uses one of them and ignores the others. Therefore the
/// compiler reports an error if a function has `@Locked` and another attribute that can be such a macro.
///
/// That is any attribute that is neither defined by Swift nor named like a global actor (`…Actor`). In a type with a
/// macro that could add macros to its functions, write the function in an extension. Both rules also hold for
/// `@Cached`.
///
/// With both macros, compiler errors, breakpoints and stack traces name the lines of your source. `#function` gives the
/// name of the generated function, and `#line` the line of the declaration.
///
/// - Parameters:
///   - name: The name of the lock, with parameters in braces.
///   - mode: The mode of the lock.
///   - lease: The time after which the lock expires if its holder crashes, or `nil` for the lease of the lock service.
///   - waitingAtMost: The maximum time to wait for the lock, or `nil` for no limit.
///   - label: A string that `holdfast ls` shows for the lock.
@attached(body)
@attached(peer, names: suffixed(WhileLocked))
public macro Locked(
    _ name: String,
    mode: LockMode = .exclusive,
    lease: Duration? = nil,
    waitingAtMost: Duration? = nil,
    label: String? = nil
) = #externalMacro(module: "HoldfastMacrosPlugin", type: "LockedMacro")

/// Runs the body of a function while a lock of a certain lock service is held.
///
/// ```swift
/// @Locked("stock/{shelf}", on: \Warehouse.services.locks)
/// func take(_ amount: Int, from shelf: String) async throws -> Int { … }
/// ```
///
/// - Parameters:
///   - name: The name of the lock, with parameters in braces.
///   - locks: The lock service: a key path of the type that declares the function, or a static or global constant.
///   - mode: The mode of the lock.
///   - lease: The time after which the lock expires if its holder crashes, or `nil` for the lease of the lock service.
///   - waitingAtMost: The maximum time to wait for the lock, or `nil` for no limit.
///   - label: A string that `holdfast ls` shows for the lock.
@attached(body)
@attached(peer, names: suffixed(WhileLocked))
public macro Locked<Locks>(
    _ name: String,
    on locks: Locks,
    mode: LockMode = .exclusive,
    lease: Duration? = nil,
    waitingAtMost: Duration? = nil,
    label: String? = nil
) = #externalMacro(module: "HoldfastMacrosPlugin", type: "LockedMacro")
#endif
