# SPDX-License-Identifier: Apache-2.0
# For the Swift Package Index. The libraries link to each other's symbols, which only `make docs` resolves.
version: 1
builder:
  configs:
    # These need no C library.
    - documentation_targets: [Holdfast, HoldfastCache, HoldfastCore, HoldfastTiers]
    - platform: linux
      target: HoldfastCache
    - platform: macos-spm
      target: HoldfastCache
