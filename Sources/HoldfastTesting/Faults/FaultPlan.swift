// SPDX-License-Identifier: Apache-2.0

/// The faults of a simulated network between a client and a store.
///
/// Requests, replies and signals each get their own random delay, so they can overtake each other.
public struct FaultPlan: Sendable, Hashable {
    /// The delay of a request or a reply.
    ///
    /// Each draws its own.
    public var delay: ClosedRange<Duration> = .zero ... .zero
    /// The probability that a message has the delay `longDelay` instead.
    public var longDelayChance: Double = 0
    /// The delay of a late message.
    public var longDelay: ClosedRange<Duration> = .seconds(1) ... .seconds(5)
    /// The probability that a request is lost.
    public var requestLoss: Double = 0
    /// The probability that a request takes effect and its reply is lost.
    public var replyLoss: Double = 0
    /// The probability that a request arrives twice.
    public var duplication: Double = 0
    /// The delay between the two copies of a request.
    public var duplicateDelay: ClosedRange<Duration> = .zero ... .seconds(2)
    /// The probability that a signal is lost.
    public var signalLoss: Double = 0
    /// The probability that a signal arrives twice.
    public var signalDuplication: Double = 0
    /// The delay of a signal.
    public var signalDelay: ClosedRange<Duration> = .zero ... .zero

    /// Creates a plan without faults and delays.
    public init() {}

    /// A plan without faults and delays.
    public static let none = FaultPlan()

    /// A healthy network: delays of a few milliseconds, and no losses.
    public static let healthy: FaultPlan = {
        var plan = FaultPlan()
        plan.delay = .microseconds(200) ... .milliseconds(3)
        plan.signalDelay = .microseconds(200) ... .milliseconds(3)
        return plan
    }()

    /// A bad network: each kind of fault happens every few messages.
    public static let bad: FaultPlan = {
        var plan = FaultPlan()
        plan.delay = .microseconds(200) ... .milliseconds(50)
        plan.longDelayChance = 0.02
        plan.requestLoss = 0.04
        plan.replyLoss = 0.04
        plan.duplication = 0.05
        plan.signalLoss = 0.1
        plan.signalDuplication = 0.05
        plan.signalDelay = .zero ... .milliseconds(100)
        return plan
    }()

    /// Returns a random delay for one message.
    func messageDelay(using generator: inout SeededGenerator) -> Duration {
        generator.duration(in: generator.chance(self.longDelayChance) ? self.longDelay : self.delay)
    }

    /// Returns a random outcome for one request.
    package func requestFate(using generator: inout SeededGenerator) -> RequestFate {
        var fate = RequestFate()
        if !generator.chance(self.requestLoss) { fate.arrivals.append(self.messageDelay(using: &generator)) }
        if generator.chance(self.duplication) {
            let first = fate.arrivals.first ?? .zero
            fate.arrivals.append(first + generator.duration(in: self.duplicateDelay))
        }
        fate.reply = generator.chance(self.replyLoss) ? nil : self.messageDelay(using: &generator)
        return fate
    }

    /// Returns random arrival delays for one signal: none if it is lost, two if it is duplicated.
    package func signalArrivals(using generator: inout SeededGenerator) -> [Duration] {
        var arrivals: [Duration] = []
        if !generator.chance(self.signalLoss) { arrivals.append(generator.duration(in: self.signalDelay)) }
        if generator.chance(self.signalDuplication) {
            arrivals.append(generator.duration(in: self.signalDelay) + generator.duration(in: self.duplicateDelay))
        }
        return arrivals
    }
}

/// The outcome of one request.
package struct RequestFate {
    /// The delay after which each copy of the request arrives.
    package var arrivals: [Duration] = []
    /// The delay of the replies, or `nil` when they are lost.
    package var reply: Duration?

    package init() {}
}
