// SPDX-License-Identifier: Apache-2.0

// Users need the types of HoldfastCore to describe locks and to handle errors. They get them with `import Holdfast`.
@_exported public import HoldfastCore
