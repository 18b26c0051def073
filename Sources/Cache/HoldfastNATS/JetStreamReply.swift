// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTiers

/// A reply of the JetStream API, with the parts that a bucket needs.
struct JetStreamReply: Decodable {
    struct Failure: Decodable {
        enum CodingKeys: String, CodingKey {
            case status = "code"
            case number = "err_code"
            case description
        }

        let status: Int
        let number: Int?
        let description: String?

        private static let adviceOnRoom =
            "in the URL, set storage=file for a bucket on disk or a lower size=, or raise max_memory_store or "
            + "max_file_store of the servers"

        var isMissingMessage: Bool { self.number == 10037 }
        var isMissingStream: Bool { self.number == 10059 }
        var isExistingStream: Bool { self.number == 10058 }
        /// Whether the subject has another last message than a write expected.
        var isConflict: Bool { self.number == 10071 || self.number == 10164 }

        /// Returns the error for the caller.
        func error(about bucket: String) -> CacheError {
            let words = "NATS cannot use the bucket \(bucket): \(self.description ?? "error \(self.status)")"
            return switch self.number {
            case 10054: CacheError(.invalidArgument, "\(words); raise the largest size of its values")
            case 10002, 10023, 10028, 10047:
                CacheError(
                    .tierRefused,
                    "\(words); \(Self.adviceOnRoom)",
                    underlying: CacheError(.tierUnavailable, words)
                )
            case 10039, 10076: CacheError(.tierRefused, "\(words); start the server with --jetstream")
            case 10074: CacheError(.tierRefused, "\(words); remove replicas= from the URL")
            case 10077: CacheError(.tierUnavailable, "\(words); a full bucket needs the discard policy `old`")
            // Too few servers for the replicas, which passes when they are back.
            case 10005:
                CacheError(.tierUnavailable, words.contains("storage") ? "\(words); \(Self.adviceOnRoom)" : words)
            default: CacheError(self.status == 400 ? .tierRefused : .tierUnavailable, words)
            }
        }
    }

    struct Message: Decodable {
        let subject: String
        let seq: UInt64
        let data: Data?
        let time: String

        /// When the server stored the message, since 1970.
        var storedAt: Duration? { JetStreamReply.time(self.time) }
    }

    /// The configuration of a stream.
    struct Settings: Decodable {
        enum CodingKeys: String, CodingKey {
            case maximumAge = "max_age"
            case history = "max_msgs_per_subject"
            case allowsTimeToLive = "allow_msg_ttl"
            case storage
            case replicas = "num_replicas"
        }

        /// In nanoseconds; 0 for no limit.
        let maximumAge: Int64?
        let history: Int?
        let allowsTimeToLive: Bool?
        let storage: String?
        let replicas: Int?

        /// Whether one disk has the only copy.
        var isOnOneDisk: Bool { self.storage == "file" && self.replicas ?? 1 == 1 }
    }

    struct Cluster: Decodable {
        /// The name of the server that has the stream.
        let leader: String?
    }

    struct State: Decodable {
        enum CodingKeys: String, CodingKey {
            case lastSequence = "last_seq"
            case firstTime = "first_ts"
            case subjectCount = "num_subjects"
            case subjects
        }

        let lastSequence: UInt64
        /// When the oldest message was stored.
        let firstTime: String?
        let subjectCount: Int?
        /// The number of messages by subject, if that was asked for.
        let subjects: [String: Int]?
    }

    let error: Failure?
    /// The sequence number of a message that was stored.
    let seq: UInt64?
    let message: Message?
    let config: Settings?
    let state: State?
    let cluster: Cluster?

    static let unreadable = CacheError(.tierUnavailable, "the NATS server sent a reply that is not one of JetStream")
    static let unanswered = CacheError(
        .tierUnavailable,
        "JetStream does not answer; check that the NATS server runs with --jetstream"
    )

    /// Reads a time with up to nine decimal places, and returns it as the time since 1970.
    static func time(_ text: String) -> Duration? {
        let rest = text.dropFirst(19).trimmingPrefix(".")
        let fraction = rest.prefix(while: \.isNumber)
        guard let date = try? Date("\(text.prefix(19))\(rest.dropFirst(fraction.count))", strategy: .iso8601),
            let nanoseconds = Int("\(fraction)000000000".prefix(9))
        else { return nil }
        return .seconds(Int64(date.timeIntervalSince1970)) + .nanoseconds(nanoseconds)
    }

    /// Reads a reply.
    init(_ reply: NATSMessage) throws(CacheError) {
        guard !reply.isUnanswered else { throw Self.unanswered }
        do { self = try JSONDecoder().decode(Self.self, from: Data(reply.payload)) } catch { throw Self.unreadable }
    }
}
