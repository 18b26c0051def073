// SPDX-License-Identifier: Apache-2.0

// One import gives programs all codecs.
@_exported public import HoldfastJSONSchema
@_exported public import HoldfastMessagePack
@_exported public import HoldfastPickle
