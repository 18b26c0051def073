// SPDX-License-Identifier: Apache-2.0

#if ServiceLifecycle
public import ServiceLifecycle

/// A lock service can run in a `ServiceGroup`.
///
/// List it before the services that use it. A group stops its services in reverse order, so the lock service then stops
/// last.
extension LockService: Service {}
#endif
