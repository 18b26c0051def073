// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

extension CacheServiceConfiguration {
    /// A service that stores no reports, for tests that count what a server gets or keeps.
    package static var quiet: CacheServiceConfiguration {
        var configuration = CacheServiceConfiguration()
        configuration.answersOperators = false
        configuration.revalidationInterval = nil
        return configuration
    }
}
