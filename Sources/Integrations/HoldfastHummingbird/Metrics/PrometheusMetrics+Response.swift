// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastPrometheus
public import Hummingbird
import NIOCore

extension PrometheusMetrics {
    /// Returns the current metrics as the response to a scraper, in the format that it asks for.
    ///
    /// ```swift
    /// router.get("metrics") { request, _ in metrics.response(to: request) }
    /// ```
    ///
    /// - Parameter request: The request.
    /// - Returns: The response, which caches must not store.
    public func response(to request: Request) -> Response {
        let format = ExpositionFormat(accept: request.headers[.accept])
        let text = self.text(as: format)
        return Response(
            status: .ok,
            headers: [
                .contentType: format.contentType, .contentLength: "\(text.utf8.count)", .cacheControl: "no-store",
            ],
            body: ResponseBody(byteBuffer: ByteBuffer(string: text))
        )
    }
}
#endif
