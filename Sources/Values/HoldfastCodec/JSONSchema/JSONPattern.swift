// SPDX-License-Identifier: Apache-2.0

/// A regular expression of ECMA 262 that is matched in linear time.
///
/// All ways through the pattern are followed at the same time, one character after the other. No string can make that
/// slower than its length times the size of the pattern, unlike a search that tries one way after the other.
///
/// PCRE2 would give other results than ECMA 262 for `\s`, and refuses a lookbehind of varying length.
struct JSONPattern: Sendable {
    private let programs: [PatternProgram]

    /// The number of instructions, which is the number of steps that a character can take.
    var size: Int { self.programs.reduce(0) { $0 + $1.instructions.count } }

    /// Reads a pattern.
    ///
    /// - Parameter pattern: The regular expression.
    /// - Throws: ``PatternError`` for what is not valid or not supported.
    init(_ pattern: String) throws(PatternError) { self.programs = try PatternCompiler.compile(pattern) }

    /// Whether the pattern is found somewhere in a string.
    ///
    /// - Parameters:
    ///   - text: Valid UTF-8.
    ///   - steps: The number of steps that are left, from which those of the search are taken.
    /// - Returns: Whether the pattern is found; `nil` if there were too few steps.
    func isFound(in text: UnsafeRawBufferPointer, steps: inout Int) -> Bool? {
        /// The offsets at which each lookaround has a match.
        var lookarounds: [[Bool]] = []
        for program in self.programs.dropLast() {
            var found = [Bool](repeating: false, count: text.count + 1)
            PatternSearch.run(program, in: text, lookarounds: lookarounds, steps: &steps) { offset in
                found[offset] = true
                return true
            }
            lookarounds.append(found)
        }
        var isFound = false
        if let program = self.programs.last {
            PatternSearch.run(program, in: text, lookarounds: lookarounds, steps: &steps) { _ in
                isFound = true
                return false
            }
        }
        return steps < 0 ? nil : isFound
    }
}

/// The instructions of a program that are reached at one offset of a string.
private struct PatternSearch {
    private let instructions: UnsafeBufferPointer<PatternProgram.Instruction>
    private let text: UnsafeRawBufferPointer
    private let lookarounds: [[Bool]]
    /// The instructions to follow.
    private let pending: UnsafeMutableBufferPointer<UInt32>
    /// The step at which each instruction was reached last.
    private let reached: UnsafeMutableBufferPointer<UInt32>
    private var offset: Int
    /// The number of the current step, from 1.
    private var step: UInt32 = 1
    private var hasMatch = false

    private init(
        instructions: UnsafeBufferPointer<PatternProgram.Instruction>,
        text: UnsafeRawBufferPointer,
        lookarounds: [[Bool]],
        memory: UnsafeMutableBufferPointer<UInt32>,
        offset: Int
    ) {
        let size = instructions.count
        self.instructions = instructions
        self.text = text
        self.lookarounds = lookarounds
        self.pending = UnsafeMutableBufferPointer(rebasing: memory[..<size])
        self.reached = UnsafeMutableBufferPointer(rebasing: memory[size..<(2 * size)])
        self.offset = offset
    }

    /// Runs a program from each offset of a string on.
    ///
    /// - Parameters:
    ///   - program: The program.
    ///   - text: Valid UTF-8.
    ///   - lookarounds: What the programs before this one have found.
    ///   - steps: The number of steps that are left; below zero if the search was given up.
    ///   - onMatch: Called with each offset at which a match ends; returns whether to go on.
    static func run(
        _ program: PatternProgram,
        in text: UnsafeRawBufferPointer,
        lookarounds: [[Bool]],
        steps: inout Int,
        onMatch: (Int) -> Bool
    ) {
        let size = program.instructions.count
        program.instructions.withUnsafeBufferPointer { instructions in
            withUnsafeTemporaryAllocation(of: UInt32.self, capacity: 4 * size) { memory in
                memory.initialize(repeating: 0)
                var search = PatternSearch(
                    instructions: instructions,
                    text: text,
                    lookarounds: lookarounds,
                    memory: memory,
                    offset: program.isBackward ? text.count : 0
                )
                var active = UnsafeMutableBufferPointer(rebasing: memory[(2 * size)..<(3 * size)])
                var following = UnsafeMutableBufferPointer(rebasing: memory[(3 * size)...])
                var count = 0
                while steps >= 0 {
                    search.follow(0, into: active, count: &count)
                    if search.hasMatch, !onMatch(search.offset) { return }
                    // An instruction takes about an eighth of the time that a schema takes.
                    steps -= count / 8 + 1
                    if count == 0, program.isAnchored { return }
                    guard let character = search.advance(isBackward: program.isBackward) else { return }
                    var followingCount = 0
                    for index in 0..<count {
                        let instruction = Int(active[index])
                        guard case .characters(let set) = instructions[instruction],
                            program.sets[set].contains(character)
                        else { continue }
                        search.follow(instruction + 1, into: following, count: &followingCount)
                    }
                    swap(&active, &following)
                    count = followingCount
                }
            }
        }
    }

    /// Moves to the next offset, and returns the character in between; `nil` at the end.
    @inline(__always)
    private mutating func advance(isBackward: Bool) -> UInt32? {
        self.hasMatch = false
        self.step &+= 1
        if isBackward {
            guard self.offset > 0 else { return nil }
            repeat { self.offset -= 1 } while self.text[self.offset] & 0xc0 == 0x80
            return UnicodeBytes.codePoint(in: self.text, at: self.offset).value
        }
        guard self.offset < self.text.count else { return nil }
        let character = UnicodeBytes.codePoint(in: self.text, at: self.offset)
        self.offset += character.length
        return character.value
    }

    /// Adds an instruction, or those that it leads to without reading a character.
    @inline(__always)
    private mutating func follow(
        _ first: Int,
        into active: UnsafeMutableBufferPointer<UInt32>,
        count: inout Int
    ) {
        var waiting = 0
        self.reach(first, waiting: &waiting)
        while waiting > 0 {
            waiting -= 1
            let index = Int(self.pending[waiting])
            switch self.instructions[index] {
            case .characters:
                active[count] = UInt32(truncatingIfNeeded: index)
                count += 1
            case .split(let left, let right):
                self.reach(left, waiting: &waiting)
                self.reach(right, waiting: &waiting)
            case .jump(let target): self.reach(target, waiting: &waiting)
            case .anchor(let anchor): if self.isAt(anchor) { self.reach(index + 1, waiting: &waiting) }
            case .lookaround(let program, let isNegated):
                if self.lookarounds[program][self.offset] != isNegated { self.reach(index + 1, waiting: &waiting) }
            case .match: self.hasMatch = true
            }
        }
    }

    @inline(__always)
    private func reach(_ instruction: Int, waiting: inout Int) {
        guard self.reached[instruction] != self.step else { return }
        self.reached[instruction] = self.step
        self.pending[waiting] = UInt32(truncatingIfNeeded: instruction)
        waiting += 1
    }

    private func isAt(_ anchor: PatternTree.Anchor) -> Bool {
        switch anchor {
        case .start: return self.offset == 0
        case .end: return self.offset == self.text.count
        case .wordBoundary, .notWordBoundary:
            let isAfterWord = self.offset > 0 && PatternCharacters.isWord(self.text[self.offset - 1])
            let isBeforeWord = self.offset < self.text.count && PatternCharacters.isWord(self.text[self.offset])
            return (isAfterWord != isBeforeWord) == (anchor == .wordBoundary)
        }
    }
}
