// SPDX-License-Identifier: Apache-2.0

// What `make soak FROM=…` uses in place of the calls that 0.4 lacks.
#if PreviousVersion
import Hummingbird

extension Request {
    func fenceAndComplete(with response: Response, _ run: (String) async throws -> Void) async throws -> Response {
        response
    }
}
#endif
