openapi: 3.1.0
info:
  title: Holdfast
  version: "1"
  license: { name: Apache-2.0, identifier: Apache-2.0 }
  description: |
    Locks with leases for programs in any language, and caches and tokens for operators.

    1. `POST /locks/acquire` with the name of the lock. Status 200 means that you hold it. Status 202 means that you are in
       its queue: send the same body again, with the `request` of the answer, until you hold it.
    2. `POST /holds/renew` every `renew_every_s` seconds. Without a renewal, the lock ends after `expires_in_s`. Stop your
       work when the answer is 410, or when you have had no answer for that time.
    3. `POST /holds/release` when the work is done.

    The id in `request` proves that you hold the lock. Keep it secret, and never write it to a log. Make it yourself, such
    as a random UUID, and send the same body again whenever you had no answer: you get the same lock, and never a second
    one.

    A paused program can treat its lock as valid after it ended. Send `fencing_token` with each write, and let the storage
    refuse tokens that are lower than one it has seen.

    Durations are numbers of seconds, or strings such as `30s` and `1m30s`.

    A server without tokens answers only its own machine, and refuses requests through a proxy with status 403. While the
    audit log cannot be written, changes by operators and reads of values get status 503 with `auditUnavailable`.
servers:
  - url: /v1
security:
  - token: []
  - password: []
  - {}
tags:
  - { name: locks, description: To take locks. }
  - { name: holds, description: Locks that you hold. }
  - { name: state, description: Who holds and who waits. }
  - { name: caches, description: The shared caches of Swift services. }
  - { name: tokens, description: The clients of the server. These routes need the permission to administer. }
paths:
  /locks/acquire:
    post:
      operationId: acquire
      tags: [locks]
      summary: Take a lock, or wait for it.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Acquire" }
            examples:
              simple: { value: { name: nightly, lease: 30s } }
              waiting: { value: { name: nightly, request: 0b2c8f7e-3a53-4d0c-9c9e-5f3f6d2a7b11, lease: 30, wait: 50 } }
      responses:
        "200":
          description: You hold the lock.
          content: { application/json: { schema: { $ref: "#/components/schemas/Hold" } } }
          links:
            renew:
              operationId: renew
              requestBody: { holds: [{ name: "$response.body#/name", request: "$response.body#/request" }], lease: 30 }
            release:
              operationId: release
              requestBody: { holds: [{ name: "$response.body#/name", request: "$response.body#/request" }] }
        "202":
          description: You are in the queue. Send the request again, with the same `request`.
          content: { application/json: { schema: { $ref: "#/components/schemas/Waiting" } } }
        "409":
          description: The lock is not free, and `wait` is 0; or the request was part of a deadlock.
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        "410":
          description: The request has ended, because its lock was released or taken away. A new one needs a new id.
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        default: { $ref: "#/components/responses/Problem" }
  /locks/hold:
    post:
      operationId: hold
      tags: [locks]
      summary: Hold a lock while you receive the response.
      description: |
        The first line is a JSON object with the state `held`, the `fencing_token` and `expires_in_s`. The server renews the
        lock while TCP acknowledges what it sends, and writes a line after each renewal: an empty one, or one with the state
        `release_requested`. The last line has the state `lost`, or `leaving` when the server ends; the lock then stays
        yours for that line's `expires_in_s`, and you can renew it with its `request`. Stop your work also when the response
        ends, or when no line has come for the `expires_in_s` of the first one.

        Closing a direct connection releases the lock. A connection is direct if the URL has the server's own IP address or
        `localhost`, and its port, and the request has no header of a proxy. With any other connection, or if you send a
        `request`, the lock ends with its lease instead, or when you release the `request` of the first line.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/HoldStream" }
          application/x-www-form-urlencoded:
            schema: { $ref: "#/components/schemas/HoldStream" }
      responses:
        "200":
          description: You hold the lock.
          content: { application/x-ndjson: { schema: { type: string } } }
        "202":
          description: |
            You have waited for 10 s without a direct connection, or with a `request`. Spaces follow until the first line says
            that you hold the lock. If the wait fails, a problem with the state `failed` comes without a line break.
          content: { application/x-ndjson: { schema: { type: string } } }
        default: { $ref: "#/components/responses/Problem" }
  /locks/revoke:
    post:
      operationId: revoke
      tags: [locks]
      summary: Ask the holders of a lock to release it, or take it away from them.
      description: Needs the permission to operate.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Revoke" }
      responses:
        "200":
          description: The lock was taken away. Its holders may still be at work.
          content: { application/json: { schema: { $ref: "#/components/schemas/Revoked" } } }
        "202":
          description: The holders were asked. Holders over HTTP learn it from the answer to their next renewal.
          content: { application/json: { schema: { $ref: "#/components/schemas/Revoked" } } }
        default: { $ref: "#/components/responses/Problem" }
  /holds/renew:
    post:
      operationId: renew
      tags: [holds]
      summary: Renew up to 100 locks.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Renew" }
      responses:
        "200":
          description: All locks were renewed.
          content: { application/json: { schema: { $ref: "#/components/schemas/Renewed" } } }
        "410":
          description: At least one of the locks is lost; `results` says which.
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        default: { $ref: "#/components/responses/Problem" }
  /holds/release:
    post:
      operationId: release
      tags: [holds]
      summary: Release up to 100 locks.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Release" }
      responses:
        "200":
          description: All locks were released.
          content: { application/json: { schema: { $ref: "#/components/schemas/Results" } } }
        "410":
          description: At least one of the locks was lost before; `results` says which.
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        default: { $ref: "#/components/responses/Problem" }
  /holds/convert:
    post:
      operationId: convert
      tags: [holds]
      summary: Change the mode of up to 100 locks.
      description: A lock in mode `update` can become `exclusive`, and any lock can become weaker.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Convert" }
      responses:
        "200":
          description: All locks have their new mode.
          content: { application/json: { schema: { $ref: "#/components/schemas/Results" } } }
        "409":
          description: Other holders are in the way of at least one of the locks, which keeps its mode.
          content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
        default: { $ref: "#/components/responses/Problem" }
  /locks:
    get:
      operationId: list
      tags: [state]
      summary: List locks that are held or waited for, by name.
      description: If over 100,000 locks match `pattern`, the pages have a part of them, and `coverage` says so.
      parameters:
        - $ref: "#/components/parameters/Pattern"
        - name: after
          in: query
          description: The name at which the last page ended, from its member `next`.
          schema: { $ref: "#/components/schemas/Name" }
        - name: limit
          in: query
          schema: { type: integer, minimum: 1, maximum: 1000, default: 100 }
      responses:
        "200":
          description: A page of locks.
          content:
            application/json:
              schema:
                type: object
                required: [locks, next]
                properties:
                  locks: { type: array, items: { $ref: "#/components/schemas/Lock" } }
                  next: { type: [string, "null"], description: Where the next page begins. }
                  coverage: { $ref: "#/components/schemas/Coverage" }
        default: { $ref: "#/components/responses/Problem" }
  /locks/why:
    get:
      operationId: why
      tags: [state]
      summary: Explain why a lock is not free.
      parameters: [{ $ref: "#/components/parameters/Name" }]
      responses:
        "200":
          description: Sentences for people.
          content:
            application/json:
              schema:
                type: object
                required: [name, free, why, deadlocks]
                properties:
                  name: { type: string }
                  free: { type: boolean }
                  why: { type: array, items: { type: string } }
                  deadlocks: { type: array, items: { type: string }, description: Requests that wait for each other. }
                  coverage: { $ref: "#/components/schemas/Coverage" }
        default: { $ref: "#/components/responses/Problem" }
  /locks/leader:
    get:
      operationId: leader
      tags: [state]
      summary: Name the leader of an election.
      description: To stand for election, acquire the name of the election, with `standby` and your own name as `label`.
      parameters: [{ $ref: "#/components/parameters/Name" }]
      responses:
        "200":
          description: The leader, or null while there is none.
          content:
            application/json:
              schema:
                type: object
                required: [name, candidate, leader]
                properties:
                  name: { type: string }
                  candidate: { type: [string, "null"], description: The label of the leader. }
                  leader: { oneOf: [{ $ref: "#/components/schemas/Holder" }, { type: "null" }] }
        default: { $ref: "#/components/responses/Problem" }
  /jobs:
    get:
      operationId: jobs
      tags: [state]
      summary: List the schedules of Swift programs, and how their last runs went.
      parameters: [{ $ref: "#/components/parameters/Pattern" }]
      responses:
        "200":
          description: The schedules that you may see, by name.
          content:
            application/json:
              schema:
                type: object
                required: [jobs]
                properties:
                  jobs: { type: array, items: { $ref: "#/components/schemas/Job" } }
                  coverage: { $ref: "#/components/schemas/Coverage" }
        default: { $ref: "#/components/responses/Problem" }
  /jobs/run:
    post:
      operationId: runJob
      tags: [state]
      summary: Run a job now or for one of its times, also while it is paused.
      description: >-
        Needs the permission to operate. Fails with 409 `busy` during a run, and with 409 `noProcess` if no process takes the request within 12 s.
        With `time`, it fails with 409 `notScheduled` if the job has had no such time, with 409 `succeeded` if that has, and without `force`
        with 409 `outcomeUnknown` if the record cannot know.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/JobTime" } } }
      responses:
        "202":
          description: One process has begun the run. `GET /jobs` has its outcome.
          content: { application/json: { schema: { $ref: "#/components/schemas/JobRun" } } }
        default: { $ref: "#/components/responses/Problem" }
  /jobs/retry:
    post:
      operationId: retryJob
      tags: [state]
      summary: Run a job again for an open time, by default the last that has failed.
      description: As `/jobs/run`. Fails with 409 `nothingFailed` if there is no such time.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/JobTime" } } }
      responses:
        "202":
          description: One process has begun the run.
          content: { application/json: { schema: { $ref: "#/components/schemas/JobRun" } } }
        default: { $ref: "#/components/responses/Problem" }
  /jobs/pause:
    post:
      operationId: pauseJob
      tags: [state]
      summary: Begin no more runs of a job.
      description: Needs the permission to operate.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/JobPause" } } }
      responses:
        "200":
          description: The job is paused. A run in progress goes on.
          content: { application/json: { schema: { $ref: "#/components/schemas/JobPaused" } } }
        default: { $ref: "#/components/responses/Problem" }
  /jobs/resume:
    post:
      operationId: resumeJob
      tags: [state]
      summary: Let a paused job run from its next time on.
      description: Needs the permission to operate.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/JobChange" } } }
      responses:
        "200":
          description: The job is not paused.
          content: { application/json: { schema: { $ref: "#/components/schemas/JobPaused" } } }
        default: { $ref: "#/components/responses/Problem" }
  /jobs/cancel:
    post:
      operationId: cancelJob
      tags: [state]
      summary: End the run in progress or its retries, and leave its time open.
      description: Needs the permission to operate. Fails with 409 `notRunning` without a run, and with 409 `stillRunning` if it has not ended within 12 s.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/JobChange" } } }
      responses:
        "200":
          description: The run has ended; it may have succeeded just before.
          content: { application/json: { schema: { $ref: "#/components/schemas/JobRun" } } }
        default: { $ref: "#/components/responses/Problem" }
  /jobs/dismiss:
    post:
      operationId: dismissJob
      tags: [state]
      summary: Close one open time without a run, or all of them.
      description: Needs the permission to operate. Fails with 409 `nothingOpen` if there is no such time, and with 409 `busy` during a run.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/JobTime" } } }
      responses:
        "200":
          description: The times are closed.
          content:
            application/json:
              schema:
                type: object
                required: [name, dismissed]
                properties: { name: { type: string }, dismissed: { type: integer }, time: { type: [string, "null"] } }
        default: { $ref: "#/components/responses/Problem" }
  /events:
    get:
      operationId: events
      tags: [state]
      summary: Follow the changes of locks as server-sent events.
      description: |
        The events are `acquired`, `ended`, `waiting`, `left` and `resting`. They come from reads of the store every second,
        so a lock that is held for a shorter time may be missing. After a lost connection, send the id of the last event as
        `Last-Event-ID`, as browsers do, to get the events that you missed; an event `gap` says that there may have been
        more, so read the list again. `unavailable` says that the store does not answer, and `denied` that your access has
        ended.
      parameters:
        - $ref: "#/components/parameters/Pattern"
        - name: Last-Event-ID
          in: header
          schema: { type: string }
      responses:
        "200":
          description: Events until you close the connection.
          content: { text/event-stream: { schema: { type: string } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches:
    get:
      operationId: caches
      tags: [caches]
      summary: List the caches that you may see, with the tier and the processes.
      responses:
        "200":
          description: The overview.
          content: { application/json: { schema: { $ref: "#/components/schemas/CacheOverview" } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches/show:
    get:
      operationId: showCache
      tags: [caches]
      summary: Show one cache by process, with its hot keys and dead letters.
      parameters:
        - $ref: "#/components/parameters/Cache"
      responses:
        "200":
          description: The cache.
          content: { application/json: { schema: { $ref: "#/components/schemas/Cache" } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches/sizes:
    get:
      operationId: cacheSizes
      tags: [caches]
      summary: Measure the bytes of a cache in the tier by key group.
      description: The figures are those of the measured entries; of a large cache they are a sample.
      parameters:
        - $ref: "#/components/parameters/Cache"
      responses:
        "200":
          description: The sizes.
          content: { application/json: { schema: { $ref: "#/components/schemas/CacheSizes" } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches/keys:
    get:
      operationId: cacheKeys
      tags: [caches]
      summary: List entries of a cache, without their values.
      parameters:
        - $ref: "#/components/parameters/Cache"
        - { name: prefix, in: query, schema: { type: string } }
        - { name: after, in: query, description: The member `next` of the last page., schema: { type: string } }
        - { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } }
      responses:
        "200":
          description: A page, which can be empty although more follow.
          content: { application/json: { schema: { $ref: "#/components/schemas/EntryPage" } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches/explain:
    get:
      operationId: explainKey
      tags: [caches]
      summary: Explain why a read of a key returns its entry or loads it.
      parameters:
        - $ref: "#/components/parameters/Cache"
        - { name: key, in: query, required: true, schema: { $ref: "#/components/schemas/Key" } }
      responses:
        "200":
          description: The explanation, without the value.
          content: { application/json: { schema: { $ref: "#/components/schemas/Explanation" } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches/value:
    post:
      operationId: cacheValue
      tags: [caches]
      summary: Show a cached value.
      description: Needs the permission to see values, and is recorded in the audit log.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/ShowValue" } } }
      responses:
        "200":
          description: The value, or why it is not shown.
          content: { application/json: { schema: { $ref: "#/components/schemas/Value" } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches/remove:
    post:
      operationId: removeKey
      tags: [caches]
      summary: Remove a key from the tier, and notify the services.
      description: Needs the permission to operate.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/RemoveKey" } } }
      responses:
        "200":
          description: The key is removed.
          content: { application/json: { schema: { $ref: "#/components/schemas/Removed" } } }
        default: { $ref: "#/components/responses/Problem" }
  /caches/invalidate:
    post:
      operationId: invalidateCache
      tags: [caches]
      summary: Invalidate a tag, a prefix or all entries of a cache.
      description: Needs the permission to operate. After `all`, the server frees their memory; `/caches/show` has the progress.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Invalidate" } } }
      responses:
        "200":
          description: The entries are invalid.
          content: { application/json: { schema: { $ref: "#/components/schemas/Invalidated" } } }
        default: { $ref: "#/components/responses/Problem" }
  /profile:
    post:
      operationId: profile
      tags: [caches]
      summary: Profile the processes that share the tier.
      description: Needs the permission to see all names. The answer comes up to 17 s after the duration.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Profile" } } }
      responses:
        "200":
          description: The profile of each process that answered.
          content: { application/json: { schema: { $ref: "#/components/schemas/Profiles" } } }
        default: { $ref: "#/components/responses/Problem" }
  /tokens:
    get:
      operationId: tokens
      tags: [tokens]
      summary: List the clients of the access file, without tokens or their hashes.
      responses:
        "200":
          description: The clients.
          content: { application/json: { schema: { $ref: "#/components/schemas/Clients" } } }
        default: { $ref: "#/components/responses/Problem" }
  /tokens/create:
    post:
      operationId: createToken
      tags: [tokens]
      summary: Add a client with a token.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/CreateToken" } } }
      responses:
        "201":
          description: The token, which is shown only this once.
          content: { application/json: { schema: { $ref: "#/components/schemas/Token" } } }
        default: { $ref: "#/components/responses/Problem" }
  /tokens/revoke:
    post:
      operationId: revokeToken
      tags: [tokens]
      summary: Remove a client with its tokens, certificates and rules.
      description: You cannot remove the client with which you are logged in.
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/RevokeToken" } } }
      responses:
        "200":
          description: The client has no access any more.
          content: { application/json: { schema: { $ref: "#/components/schemas/TokenRevoked" } } }
        default: { $ref: "#/components/responses/Problem" }
  /openapi.yaml:
    get:
      operationId: description
      tags: [state]
      summary: Get this description.
      responses:
        "200":
          description: This file.
          content: { application/yaml: { schema: { type: object } } }
        default: { $ref: "#/components/responses/Problem" }
components:
  securitySchemes:
    token: { type: http, scheme: bearer }
    password: { type: http, scheme: basic, description: "Any user name, with the token as the password." }
  parameters:
    Name:
      name: name
      in: query
      required: true
      schema: { $ref: "#/components/schemas/Name" }
    Cache:
      name: cache
      in: query
      required: true
      schema: { $ref: "#/components/schemas/CacheName" }
    Pattern:
      name: pattern
      in: query
      description: Names to include, with the wildcards `*` and `?`.
      schema: { type: string, default: "*" }
  responses:
    Problem:
      description: The request failed.
      headers:
        Retry-After: { description: After how many seconds to try again., schema: { type: integer } }
      content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } }
  schemas:
    Name:
      type: string
      description: A name of 1 to 512 bytes, without control characters and braces.
      minLength: 1
      maxLength: 512
      pattern: "^[^\\x00-\\x1f\\x7f-\\x9f{}]+$"
      examples: [invoices/42]
    RequestID:
      type: string
      description: 32 random hexadecimal digits, such as a random UUID. It is a secret.
      pattern: "^[0-9a-fA-F]{8}-?[0-9a-fA-F]{4}-?[0-9a-fA-F]{4}-?[0-9a-fA-F]{4}-?[0-9a-fA-F]{12}$"
    Mode:
      type: string
      description: |
        `exclusive`; `shared` with other readers; `update`, which is shared but can become exclusive; or `permit:N`, one of N
        permits.
      pattern: "^(exclusive|shared|update|permit:[1-9][0-9]{0,5})$"
      default: exclusive
    Lease:
      description: How long the lock stays yours after the last renewal; 0.1 s to 24 h.
      oneOf:
        - { type: number, minimum: 0.1, maximum: 86400 }
        - { type: string, pattern: "^([1-9][0-9]{2}ms|[1-9][0-9]{0,2}[sm]|[1-9][0-9]?m[1-9][0-9]?s|(1?[1-9]|10|2[0-4])h)$" }
      examples: [30, 1m, 1m30s]
    Wait:
      description: How long to wait for the lock.
      oneOf:
        - { type: number, minimum: 0, maximum: 315360000 }
        - { type: string, pattern: "^(0|[1-9][0-9]{0,2}(ms|s|m)|[1-9][0-9]?m[1-9][0-9]?s)$" }
      examples: [50]
    Acquire:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: { $ref: "#/components/schemas/Name" }
        request: { $ref: "#/components/schemas/RequestID" }
        mode: { $ref: "#/components/schemas/Mode" }
        lease:
          $ref: "#/components/schemas/Lease"
          description: How long the lock stays yours after the last renewal, 0.1 s to 24 h; 30 s if it is missing.
        wait:
          $ref: "#/components/schemas/Wait"
          description: How long to wait for the lock in this call; 0 if it is missing. Longer times than 50 s are cut.
        label: { type: string, description: "A description for people, of which 128 bytes are kept." }
        priority:
          type: integer
          minimum: -100
          maximum: 100
          default: 0
          description: By how many seconds the request is moved forward in the queue.
        standby: { type: boolean, default: false, description: "You wait to become a leader, and are not listed as a waiter. No effect with `owner`." }
        barging: { type: boolean, default: false, description: Take the lock when it is free and do not queue; faster, not fair. }
        lock_delay:
          description: How long nobody can acquire the lock after you vanished; 60 s at most.
          oneOf:
            - { type: number, minimum: 0, maximum: 60 }
            - { type: string, pattern: "^([1-9][0-9]{0,2}ms|[1-5]?[0-9]s|60s|1m)$" }
        owner:
          type: string
          description: |
            An id of the worker that sends the request. Send the same one with all requests of a worker that holds several
            locks at a time, and list those in `holding`, so that deadlocks are found.
        holding:
          type: array
          description: The `request` ids of the locks that the worker holds meanwhile.
          maxItems: 64
          items: { $ref: "#/components/schemas/RequestID" }
    HoldStream:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: { $ref: "#/components/schemas/Name" }
        request: { $ref: "#/components/schemas/RequestID" }
        mode: { $ref: "#/components/schemas/Mode" }
        lease:
          $ref: "#/components/schemas/Lease"
          description: How long the lock stays yours after the last renewal, 0.1 s to 24 h; 30 s if it is missing.
        wait:
          $ref: "#/components/schemas/Wait"
          description: How long to wait for the lock; without a limit if it is missing.
        label: { type: string }
        standby: { type: boolean, default: false, description: "You wait to become a leader, and are not listed as a waiter." }
    Hold:
      type: object
      required: [state, name, request, fencing_token, mode, expires_in_s, renew_every_s, waited_s]
      properties:
        state: { const: held }
        name: { type: string }
        request: { $ref: "#/components/schemas/RequestID" }
        fencing_token: { type: string, pattern: "^[0-9]+$", description: A number that grows with each new holder. }
        mode: { type: string }
        expires_in_s: { type: number, description: How long you can rely on the lock without a renewal. }
        renew_every_s: { type: number }
        waited_s: { type: number }
    Waiting:
      type: object
      required: [state, name, request, position, held_by, place_kept_s]
      properties:
        state: { const: waiting }
        name: { type: string }
        request: { $ref: "#/components/schemas/RequestID" }
        position: { type: integer, minimum: 1 }
        held_by: { type: array, items: { type: string } }
        place_kept_s: { type: number, description: How soon to send the request again. }
    HoldReference:
      type: object
      additionalProperties: false
      required: [name, request]
      properties:
        name: { $ref: "#/components/schemas/Name" }
        request: { $ref: "#/components/schemas/RequestID" }
    Renew:
      type: object
      additionalProperties: false
      required: [holds, lease]
      properties:
        holds: { type: array, minItems: 1, maxItems: 100, items: { $ref: "#/components/schemas/HoldReference" } }
        lease: { $ref: "#/components/schemas/Lease" }
    Release:
      type: object
      additionalProperties: false
      required: [holds]
      properties:
        holds: { type: array, minItems: 1, maxItems: 100, items: { $ref: "#/components/schemas/HoldReference" } }
    Convert:
      type: object
      additionalProperties: false
      required: [holds]
      properties:
        holds:
          type: array
          minItems: 1
          maxItems: 100
          items:
            type: object
            additionalProperties: false
            required: [name, request, mode]
            properties:
              name: { $ref: "#/components/schemas/Name" }
              request: { $ref: "#/components/schemas/RequestID" }
              mode: { $ref: "#/components/schemas/Mode" }
    Revoke:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: { $ref: "#/components/schemas/Name" }
        force: { type: boolean, default: false, description: Take the lock away at once, instead of asking for it. }
        reason: { type: string, description: "Why; required with `force`, for the audit log." }
      if: { required: [force], properties: { force: { const: true } } }
      then: { required: [reason], properties: { reason: { pattern: "\\S" } } }
    Revoked:
      type: object
      required: [result, holders]
      properties:
        result: { enum: [asked, taken] }
        holders: { type: array, items: { $ref: "#/components/schemas/Holder" } }
        reached: { type: integer, description: How many of the holders are known to have received the question. }
    Result:
      type: object
      required: [name, result]
      properties:
        name: { type: string }
        result: { enum: [renewed, released, withdrawn, converted, busy, lost, unknown] }
        release_requested: { type: boolean, description: Somebody has asked for the lock; release it soon. }
        fencing_token: { type: string }
        blockers: { type: array, items: { $ref: "#/components/schemas/Holder" } }
        detail: { type: string }
    Results:
      type: object
      required: [results]
      properties:
        results: { type: array, items: { $ref: "#/components/schemas/Result" }, description: In the order of the request. }
    Renewed:
      type: object
      required: [results, expires_in_s, renew_every_s]
      properties:
        results: { type: array, items: { $ref: "#/components/schemas/Result" }, description: In the order of the request. }
        expires_in_s: { type: number }
        renew_every_s: { type: number }
    Lock:
      type: object
      required: [name, holders, waiters, blocked_for_s]
      properties:
        name: { type: string }
        holders: { type: array, items: { $ref: "#/components/schemas/Holder" } }
        waiters: { type: array, items: { $ref: "#/components/schemas/Waiter" } }
        blocked_for_s: { type: [number, "null"], description: The rest of the lock delay of a holder that vanished. }
    Job:
      type: object
      required: [name, last_run, last_success, next, overdue]
      properties:
        name: { type: string }
        last_run:
          type: [object, "null"]
          required: [time, outcome, attempts, started, duration_s, process, fencing_token, error]
          properties:
            time: { type: string, format: date-time, description: The time of the schedule. }
            outcome: { type: string, enum: [running, succeeded, failed, timedOut, interrupted] }
            attempts: { type: integer, description: The number of this attempt. Those that a shutdown has interrupted do not count. }
            started: { type: [string, "null"], format: date-time }
            duration_s: { type: [number, "null"] }
            process: { type: [string, "null"], description: "Who runs it or ran it, as `program[pid]@host`." }
            fencing_token: { type: [string, "null"] }
            error: { type: [string, "null"] }
            retry_at: { type: [string, "null"], format: date-time }
        last_success: { type: [string, "null"], format: date-time }
        next: { type: [string, "null"], format: date-time }
        overdue: { type: boolean, description: A time has passed a minute ago without a success since. Its run may take `at_most_s` or else an hour. }
        schedule: { type: [string, "null"], examples: ["0 3 * * * UTC", every 300s] }
        at_most_s: { type: [number, "null"] }
        failed_time: { type: [string, "null"], format: date-time, description: The time that `/jobs/retry` runs. }
        open_times:
          type: array
          description: Up to 32 times that have failed or were missed, and have not succeeded since; the oldest first.
          items:
            type: object
            required: [time, reason, error]
            properties:
              time: { type: string, format: date-time }
              reason: { type: string, enum: [failed, timedOut, missed] }
              error: { type: [string, "null"] }
        unlisted_open_times: { type: integer, description: How many further ones there are. }
        makes_up: { type: boolean, description: "Whether the job has retries or a window, so that an open time is a warning." }
        paused:
          type: [object, "null"]
          required: [since, by, reason]
          properties: { since: { type: string, format: date-time }, by: { type: string }, reason: { type: [string, "null"] } }
    JobChange:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: { $ref: "#/components/schemas/Name" }
        reason: { type: string, description: "Why, for the audit log." }
    JobTime:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: { $ref: "#/components/schemas/Name" }
        time: { type: string, format: date-time, description: One time of the schedule. }
        force: { type: boolean, description: Run a time of which the record cannot know whether it has succeeded. }
        reason: { type: string, description: "Why, for the audit log." }
    JobPause:
      type: object
      additionalProperties: false
      required: [name, reason]
      properties:
        name: { $ref: "#/components/schemas/Name" }
        reason: { type: string, pattern: "\\S", description: Why; everybody who sees the job can read it. }
    JobRun:
      type: object
      required: [name, time, outcome, error]
      properties:
        name: { type: string }
        time: { type: string, format: date-time, description: The time that the job runs for. }
        outcome: { type: string, enum: [running, succeeded, failed, timedOut] }
        error: { type: [string, "null"] }
    JobPaused:
      type: object
      required: [name, paused, changed]
      properties: { name: { type: string }, paused: { type: boolean }, changed: { type: boolean } }
    Holder:
      type: object
      required: [mode]
      properties:
        reference: { type: [string, "null"], description: Distinguishes the holders of a lock. }
        owner: { type: [string, "null"] }
        program: { type: [string, "null"] }
        host: { type: [string, "null"] }
        pid: { type: [integer, "null"] }
        label: { type: [string, "null"] }
        mode: { type: string }
        fencing_token: { type: [string, "null"] }
        held_for_s: { type: [number, "null"] }
        lease_left_s: { type: [number, "null"] }
        handing_over: { type: boolean }
        detached: { type: boolean, description: "Whether no process holds the lock, as for a reservation." }
        note: { type: [string, "null"], description: "What another library wrote about the holder, or why a lock outlasts its lease." }
    Waiter:
      type: object
      required: [mode]
      properties:
        reference: { type: string }
        owner: { type: [string, "null"] }
        program: { type: [string, "null"] }
        host: { type: [string, "null"] }
        pid: { type: [integer, "null"] }
        label: { type: [string, "null"] }
        mode: { type: string }
        waiting_for_s: { type: [number, "null"] }
        waiters_in_process:
          type: [integer, "null"]
          description: How many requests of the same process wait for the lock, if not all of them are listed.
        note: { type: [string, "null"] }
    CacheName:
      type: string
      description: The name of a cache, as in the services that use it.
      minLength: 1
      examples: [products]
    Key: { type: string, examples: ["42"] }
    Reason: { type: string, pattern: "\\S", description: "Why, for the audit log." }
    ShowValue:
      type: object
      additionalProperties: false
      required: [cache, key]
      properties:
        cache: { $ref: "#/components/schemas/CacheName" }
        key: { $ref: "#/components/schemas/Key" }
        reason: { type: string }
    RemoveKey:
      type: object
      additionalProperties: false
      required: [cache, key, reason]
      properties:
        cache: { $ref: "#/components/schemas/CacheName" }
        key: { $ref: "#/components/schemas/Key" }
        reason: { $ref: "#/components/schemas/Reason" }
    Invalidate:
      type: object
      additionalProperties: false
      required: [cache, reason]
      oneOf: [{ required: [tag] }, { required: [prefix] }, { required: [all] }]
      properties:
        cache: { $ref: "#/components/schemas/CacheName" }
        tag: { type: string, minLength: 1 }
        prefix: { type: string, minLength: 1 }
        all: { const: true }
        reason: { $ref: "#/components/schemas/Reason" }
    Removed:
      type: object
      required: [key, version, found]
      properties:
        key: { type: string }
        version: { type: integer }
        found: { type: boolean, description: Whether the tier had an entry. }
    Invalidated:
      type: object
      required: [generation]
      properties:
        freed: { $ref: "#/components/schemas/Freed" }
        generation: { type: string, pattern: "^[0-9]+$" }
    Coverage:
      type: object
      description: What the figures beside it were made from. A sample is spread over the whole; partial sums are lower bounds.
      required: [kind, age_s]
      properties: { kind: { enum: [complete, sampled, partial] }, age_s: { type: number } }
    Freed:
      type: [object, "null"]
      description: How far this server has freed the memory of a cache since all of it was invalidated.
      properties: { entries: { type: integer }, done: { type: boolean }, problem: { type: [string, "null"] } }
    Figures:
      type: object
      description: Counters since each process started; `entries` and `bytes` are those in the memory of processes.
      required: [entries, bytes, reads, hits, misses, hit_ratio, loads]
      properties:
        entries: { type: integer }
        bytes: { type: integer }
        reads: { type: integer }
        reads_per_s: { type: number }
        hits: { type: integer }
        misses: { type: integer }
        stale: { type: integer }
        loads: { type: integer }
        load_failures: { type: integer }
        load_ms: { type: integer }
        saved_ms: { type: integer, description: An estimate of the time of the loads that were not needed. }
        cost_ms: { type: integer, description: The time of the calls of the tier and of the claims. }
        saved_by_sharing_ms: { type: integer, description: The part of `saved_ms` that a local cache would not have saved. }
        loader_ms: { type: integer, description: The time of the calls of loaders; `load_ms` counts a batch for each key. }
        advice: { type: [string, "null"], description: What to change if sharing costs more than it saves. }
        tier_hits: { type: integer }
        tier_misses: { type: integer }
        tier_failures: { type: integer }
        evictions: { type: integer }
        pending_writes: { type: integer }
        dead_letters: { type: integer }
        hit_ratio: { type: [number, "null"] }
    Cache:
      description: A cache. Only `/caches/show` has `processes`, `hot_keys` and `recent_dead_letters`.
      allOf: [{ $ref: "#/components/schemas/Figures" }]
      type: object
      required: [name, shared, tier, process_count, may]
      properties:
        name: { type: string }
        shared: { type: boolean }
        tier:
          type: [object, "null"]
          description: What the tier has of the cache, if it can count. NATS and Hazelcast tell no bytes, and also count removed keys.
          properties:
            entries: { type: integer }
            bytes: { type: [integer, "null"] }
            coverage: { $ref: "#/components/schemas/Coverage" }
        coverage: { $ref: "#/components/schemas/Coverage" }
        hot_keys_coverage: { $ref: "#/components/schemas/Coverage" }
        freed: { $ref: "#/components/schemas/Freed" }
        process_count: { type: integer }
        may: { type: object, properties: { see_values: { type: boolean }, operate: { type: boolean } } }
        processes:
          type: array
          items:
            allOf: [{ $ref: "#/components/schemas/Figures" }]
            properties: { id: { type: string }, name: { type: string }, age_s: { type: number } }
        hot_keys: { type: array, items: { type: object, properties: { key: { type: string }, share: { type: number } } } }
        recent_dead_letters:
          type: array
          items:
            type: object
            properties: { key: { type: string }, error: { type: [string, "null"] }, process: { type: string } }
    CacheOverview:
      type: object
      required: [tier, collecting, problems, processes, caches, may_profile]
      properties:
        tier:
          type: object
          properties:
            name: { type: string }
            used_bytes: { type: [integer, "null"] }
            maximum_bytes: { type: [integer, "null"] }
            count:
              type: [object, "null"]
              description: The count of the tier's entries. Until it is complete, its numbers are lower bounds.
              properties: { complete: { type: boolean }, age_s: { type: [number, "null"] } }
        coverage: { $ref: "#/components/schemas/Coverage" }
        collecting: { type: boolean, description: Whether processes may not have answered yet. }
        problems: { type: array, items: { type: string }, description: Empty unless you may see all names. }
        processes:
          type: array
          description: Empty unless you may see all names.
          items:
            type: object
            properties:
              id: { type: string }
              name: { type: string }
              age_s: { type: number }
              failing: { type: array, items: { type: string } }
        caches: { type: array, items: { $ref: "#/components/schemas/Cache" } }
        may_profile: { type: boolean }
    CacheSizes:
      type: object
      required: [cache, entries, bytes, complete, groups, largest]
      properties:
        cache: { type: string }
        entries: { type: integer }
        bytes: { type: integer }
        coverage: { $ref: "#/components/schemas/Coverage" }
        complete: { type: boolean, description: Whether all entries were measured. }
        groups:
          type: array
          items: { type: object, properties: { name: { type: string }, entries: { type: integer }, bytes: { type: integer } } }
        largest: { type: array, items: { type: object, properties: { key: { type: string }, bytes: { type: integer } } } }
    Entry:
      type: object
      description: An entry, with the members of `holdfast cache ls --format json`.
      required: [key, state]
      properties:
        key: { type: string }
        state: { enum: [fresh, revalidating, stale, over, not-found, invalidated, unreadable, removed, absent] }
        age_s: { type: [number, "null"] }
        ttl_left_s: { type: [number, "null"] }
        size: { type: [integer, "null"] }
        tags: { type: [array, "null"], items: { type: string } }
        writer: { type: [string, "null"] }
    EntryPage:
      type: object
      required: [entries, next]
      properties:
        coverage: { $ref: "#/components/schemas/Coverage" }
        entries: { type: array, items: { $ref: "#/components/schemas/Entry" } }
        next: { type: [string, "null"] }
    Explanation:
      type: object
      required: [entry, given, reason, lock, sentences]
      properties:
        entry: { $ref: "#/components/schemas/Entry" }
        given: { type: boolean, description: Whether a read returns the entry without a load. }
        reason: { type: string }
        lock:
          description: The lock under which a process loads the key, if you may see it.
          oneOf: [{ $ref: "#/components/schemas/Lock" }, { type: "null" }]
        sentences: { type: array, items: { type: string } }
    Value:
      type: object
      required: [entry, form, text, message]
      properties:
        entry: { $ref: "#/components/schemas/Entry" }
        form: { enum: [json, text, absent, too-large, encrypted, binary, undecodable] }
        text: { type: [string, "null"], description: "The value, if `form` is `json` or `text`." }
        message: { type: [string, "null"], description: Why the value is not shown. }
    Profile:
      type: object
      additionalProperties: false
      properties:
        duration:
          description: How long the processes measure, 0.1 s to 30 s; 5 s if it is missing.
          oneOf:
            - { type: number, minimum: 0.1, maximum: 30 }
            - { type: string, pattern: "^([1-9][0-9]{2}ms|[1-9]s|[12][0-9]s|30s)$" }
        process: { type: string, minLength: 1, description: A part of the names of the processes; all if it is missing. }
    Profiles:
      type: object
      required: [duration_s, processes]
      properties:
        duration_s: { type: number }
        problem: { type: [string, "null"], description: Why processes may not have got the request. }
        processes:
          type: array
          items:
            type: object
            properties:
              id: { type: string }
              name: { type: string }
              profile: { type: [object, "null"], description: As `holdfast profile --format json` prints it. }
              error: { type: [string, "null"] }
    ClientName: { type: string, pattern: "^[A-Za-z0-9._-]{1,64}$", examples: [ci] }
    Role: { enum: [viewer, reader, locker, operator, administrator, scraper] }
    CreateToken:
      type: object
      additionalProperties: false
      required: [name, role]
      properties:
        name: { $ref: "#/components/schemas/ClientName" }
        role: { $ref: "#/components/schemas/Role" }
        locks: { type: array, minItems: 1, items: { type: string }, description: Patterns of lock names. }
        caches: { type: array, minItems: 1, items: { type: string }, description: Patterns of cache names. }
        from: { type: array, minItems: 1, items: { type: string }, description: "Networks, such as 10.0.0.0/8." }
        expires:
          description: How long the token lasts; without an end if it is missing.
          oneOf: [{ type: number, minimum: 1, maximum: 315360000 }, { type: string, pattern: "^[1-9][0-9]{0,2}[smhd]$" }]
        reason: { type: string }
    Token:
      type: object
      required: [name, token]
      properties: { name: { type: string }, token: { type: string } }
    RevokeToken:
      type: object
      additionalProperties: false
      required: [name, reason]
      properties:
        name: { $ref: "#/components/schemas/ClientName" }
        reason: { $ref: "#/components/schemas/Reason" }
    TokenRevoked:
      type: object
      required: [name, result]
      properties: { name: { type: string }, result: { const: revoked } }
    Clients:
      type: object
      required: [writable, clients]
      properties:
        writable: { type: boolean, description: Whether the server can change the file. }
        clients:
          type: array
          items:
            type: object
            required: [name, rules, tokens, certificates, note]
            properties:
              name: { type: string }
              rules:
                type: array
                items:
                  type: object
                  properties:
                    role: { $ref: "#/components/schemas/Role" }
                    locks: { type: [array, "null"], items: { type: string } }
                    caches: { type: [array, "null"], items: { type: string } }
                    from: { type: [array, "null"], items: { type: string } }
              tokens:
                type: array
                items:
                  type: object
                  properties: { created: { type: [string, "null"] }, expires: { type: [string, "null"] } }
              certificates: { type: array, items: { type: string } }
              note: { type: [string, "null"] }
    Problem:
      type: object
      description: A problem as in RFC 9457.
      required: [type, status, code, detail, outcome_known]
      properties:
        type: { type: string }
        status: { type: integer }
        code:
          type: string
          description: A stable name of the reason. There can be others.
          examples:
            - busy
            - ended
            - lost
            - deadlock
            - invalidArgument
            - invalidResource
            - unauthorized
            - forbidden
            - rateLimited
            - limitReached
            - storeUnavailable
            - shuttingDown
            - auditUnavailable
            - noCaches
            - unknownCache
            - conflict
            - tierUnavailable
            - tierRefused
            - noAccessFile
            - accessFileUnwritable
            - clientExists
            - unknownClient
            - ownClient
        detail: { type: string }
        outcome_known: { type: boolean, description: "If false, send the request again: it may have had an effect." }
        blockers: { type: array, items: { $ref: "#/components/schemas/Holder" } }
        results: { type: array, items: { $ref: "#/components/schemas/Result" } }
