// SPDX-License-Identifier: Apache-2.0

// One import gives programs all codecs.
