// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
public import HTTPTypes

/// The requests whose `Idempotency-Key` a middleware handles, and the responses that it stores.
public struct IdempotencyOptions: Sendable {
    /// The methods of the requests to handle.
    ///
    /// The default is `POST` and `PATCH`, because the other methods are idempotent by definition. Requests with other
    /// methods are passed on.
    public var methods: Set<HTTPRequest.Method> = [.post, .patch]
    /// Whether a request without a key is rejected with status 400.
    public var isRequired = false
    /// The time for which a response is stored, and thus for which a client can repeat a request.
    ///
    /// The default is one day.
    public var keptFor: Duration = .seconds(24 * 60 * 60)
    /// The maximum size in bytes of a response body that is stored.
    ///
    /// The default is 256 KiB. If the body is larger, repeated requests get status 409.
    public var maximumResponse = 256 << 10
    /// The maximum size in bytes of the body of a request with a key, which is read into memory before the lock.
    ///
    /// A larger request gets status 413. For `nil`, it is 16 MiB, or the framework's default limit if that is higher. The
    /// limit of a route applies too, but only after the body has been read. All uploads of a process share a budget of
    /// memory, beyond which a request gets status 503.
    public var maximumBody: Int?
    /// The lease of the lock that a request holds, or `nil` for the lease of the lock service.
    ///
    /// If a process crashes while it handles a request, repeated requests are asked to wait until the lease expires.
    public var lease: Duration?
    /// How long a response is held back while the store fails to keep it.
    ///
    /// The request keeps its lock meanwhile. If the response is not stored by then, repeated requests get status 409.
    public var storeRetryTime: Duration = .seconds(10)

    /// The memory for bodies; tests have their own.
    package var uploads = UploadBudget.shared
    /// Returns whether a response with a status is final, so that repeated requests get the same response.
    ///
    /// By default, all statuses below 500 are final, except those that ask the client to log in, to wait or to try
    /// again: 401, 403, 408, 409, 423, 425 and 429. After a response that is not final, a repeated request runs the
    /// handler again.
    public var isFinal: @Sendable (HTTPResponse.Status) -> Bool = { status in
        status.code < 500 && ![401, 403, 408, 409, 423, 425, 429].contains(status.code)
    }

    /// Creates options with default values.
    public init() {}
}
#endif
