// SPDX-License-Identifier: Apache-2.0

#if !HTTPClient
/// An HTTP client with a cache; needs the package trait `HTTPClient`.
///
/// The declaration makes the compiler name the missing trait to programs that use the type.
@available(*, unavailable, message: "add traits: [\"HTTPClient\"] to the package dependency on holdfast")
public enum CachedHTTPClient {}
#endif
