// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit

struct Message: Sendable {
    let id: String
    func acknowledge() async throws {}
}

let holdfast: HoldfastService = placeholder()
let messages: AsyncThrowingStream<Message, any Error> = placeholder()

func book(_ message: Message) async throws {}
func indexForever() async throws {}
func report(for time: Date) async throws {}
func serve() async throws {}
