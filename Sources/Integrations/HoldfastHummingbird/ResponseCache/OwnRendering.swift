// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Synchronization

/// Passes the response of the handler from a load to the request that started the load.
final class OwnRendering: Sendable {
    private let rendering = Mutex<Rendering?>(nil)

    /// The response, or `nil` if the handler was not called for this request.
    var value: Rendering? { self.rendering.withLock { $0 } }

    /// Sets the response, and returns the result for the load.
    func keep(_ rendering: Rendering) -> RenderExchange.Answer {
        self.rendering.withLock { $0 = rendering }
        return rendering.answer
    }
}
#endif
