// SPDX-License-Identifier: Apache-2.0

#if !Hummingbird
// The main types of this module, so that the compiler names the missing trait to programs that use them.

/// Caches responses; needs the package trait `Hummingbird`.
@available(*, unavailable, message: "add traits: [\"Hummingbird\"] to the package dependency on holdfast")
public enum ResponseCache {}

/// Runs requests under a lock; needs the package trait `Hummingbird`.
@available(*, unavailable, message: "add traits: [\"Hummingbird\"] to the package dependency on holdfast")
public enum RequestLock {}

/// Handles repeated requests once; needs the package trait `Hummingbird`.
@available(*, unavailable, message: "add traits: [\"Hummingbird\"] to the package dependency on holdfast")
public enum IdempotencyKey {}

/// Stores sessions; needs the package trait `Hummingbird`.
@available(*, unavailable, message: "add traits: [\"Hummingbird\"] to the package dependency on holdfast")
public enum HoldfastPersistDriver {}

/// Reports the health of locks and caches; needs the package trait `Hummingbird`.
@available(*, unavailable, message: "add traits: [\"Hummingbird\"] to the package dependency on holdfast")
public enum HealthCheck {}
#endif
