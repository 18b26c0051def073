// SPDX-License-Identifier: Apache-2.0

/// A pattern, or a lookaround, as instructions for ``PatternSearch``.
struct PatternProgram: Sendable {
    enum Instruction: Sendable {
        /// Accepts one character of a set, and continues with the next instruction.
        case characters(Int)
        /// Continues at both instructions.
        case split(Int, Int)
        case jump(Int)
        case anchor(PatternTree.Anchor)
        /// Continues if another program has, or has not, found a match at this offset.
        case lookaround(Int, Bool)
        case match
    }

    fileprivate(set) var instructions: [Instruction] = []
    fileprivate(set) var sets: [PatternCharacters] = []
    /// Whether the program reads the text from its end to its start.
    let isBackward: Bool

    /// Whether a match can start at the start of the text only.
    var isAnchored: Bool {
        if case .anchor(.start) = self.instructions[0] { return !self.isBackward }
        return false
    }
}

/// Translates a pattern into programs.
struct PatternCompiler {
    /// The most instructions of all programs together, which quantifiers with large numbers need.
    private static let maximumSize = 20_000

    /// The most lookarounds, each of which needs a byte for each byte of the text.
    private static let maximumLookarounds = 32

    /// The programs in the order in which they run; the last one is the pattern itself.
    private(set) var programs: [PatternProgram] = []
    private var size = 0

    /// Compiles a pattern.
    static func compile(_ pattern: String) throws(PatternError) -> [PatternProgram] {
        var compiler = PatternCompiler()
        try compiler.append(PatternSyntax.read(pattern), isBackward: false)
        return compiler.programs
    }

    private mutating func append(_ tree: PatternTree, isBackward: Bool) throws(PatternError) {
        var program = PatternProgram(isBackward: isBackward)
        try self.emit(tree, into: &program)
        try self.append(.match, to: &program)
        self.programs.append(program)
    }

    private mutating func append(
        _ instruction: PatternProgram.Instruction,
        to program: inout PatternProgram
    ) throws(PatternError) {
        self.size += 1
        guard self.size <= Self.maximumSize else {
            throw PatternError(message: "the pattern is too large, because of the numbers in its quantifiers")
        }
        program.instructions.append(instruction)
    }

    private mutating func emit(_ tree: PatternTree, into program: inout PatternProgram) throws(PatternError) {
        switch tree {
        case .characters(let set):
            program.sets.append(set)
            try self.append(.characters(program.sets.count - 1), to: &program)
        case .sequence(let parts):
            for part in program.isBackward ? parts.reversed() : parts { try self.emit(part, into: &program) }
        case .choice(let options): try self.emit(options: options, into: &program)
        case .repetition(let part, let minimum, let maximum):
            try self.emit(part, minimum: minimum, maximum: maximum, into: &program)
        case .anchor(let anchor): try self.append(.anchor(anchor), to: &program)
        case .lookaround(let content, let lookaround):
            // A lookahead is searched from the end of the string, which finds all its offsets in one pass.
            try self.append(content, isBackward: lookaround.isAhead)
            guard self.programs.count <= Self.maximumLookarounds else {
                throw PatternError(message: "the pattern has more than \(Self.maximumLookarounds) lookarounds")
            }
            try self.append(.lookaround(self.programs.count - 1, lookaround.isNegated), to: &program)
        }
    }

    private mutating func emit(options: [PatternTree], into program: inout PatternProgram) throws(PatternError) {
        var jumps: [Int] = []
        for option in options.dropLast() {
            let split = program.instructions.count
            try self.append(.match, to: &program)
            try self.emit(option, into: &program)
            jumps.append(program.instructions.count)
            try self.append(.match, to: &program)
            program.instructions[split] = .split(split + 1, program.instructions.count)
        }
        if let last = options.last { try self.emit(last, into: &program) }
        for jump in jumps { program.instructions[jump] = .jump(program.instructions.count) }
    }

    private mutating func emit(
        _ part: PatternTree,
        minimum: Int,
        maximum: Int?,
        into program: inout PatternProgram
    ) throws(PatternError) {
        for _ in 0..<minimum {
            let start = program.instructions.count
            try self.emit(part, into: &program)
            if program.instructions.count == start { return }
        }
        guard let maximum else {
            let split = program.instructions.count
            try self.append(.match, to: &program)
            try self.emit(part, into: &program)
            try self.append(.jump(split), to: &program)
            program.instructions[split] = .split(split + 1, program.instructions.count)
            return
        }
        var splits: [Int] = []
        for _ in minimum..<maximum {
            splits.append(program.instructions.count)
            try self.append(.match, to: &program)
            try self.emit(part, into: &program)
        }
        for split in splits { program.instructions[split] = .split(split + 1, program.instructions.count) }
    }
}
