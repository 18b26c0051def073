// SPDX-License-Identifier: Apache-2.0

#if !Hummingbird
/// Shows locks and caches on a page; needs the package trait `Hummingbird`.
@available(*, unavailable, message: "add traits: [\"Hummingbird\"] to the package dependency on holdfast")
public enum LockDashboard {}
#endif
