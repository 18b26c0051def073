// SPDX-License-Identifier: Apache-2.0

import Foundation

// The functions that libFuzzer calls.

private let environment = ProcessInfo.processInfo.environment
private let chosen = Fuzzer.all.first { $0.name == environment["HOLDFAST_FUZZER"] }

/// The processor time that one input may take, with instrumentation and without optimisation.
private let longestCheck = 2 * CLOCKS_PER_SEC

/// Words for all formats: the ends of integers, and characters that Swift joins with their neighbours.
private let commonWords = [
    "-1", "65536", "2147483647", "4294967296", "9223372036854775807", "-9223372036854775808", "18446744073709551615",
    "\r\n", "\u{301}", "\u{600}",
]

/// Prints the names of the fuzzers and exits, unless `HOLDFAST_FUZZER` is one of them.
///
/// Writes the seeds and the dictionary of that fuzzer into the folder `HOLDFAST_FUZZ_FOLDER`, if it is set.
///
/// - Returns: 0.
@_cdecl("LLVMFuzzerInitialize")
public func prepare() -> CInt {
    guard let chosen else {
        print(Fuzzer.all.map(\.name).joined(separator: " "))
        exit(0)
    }
    guard let folder = environment["HOLDFAST_FUZZ_FOLDER"].map({ URL(filePath: $0) }) else { return 0 }
    do {
        for (index, seed) in try chosen.seeds().enumerated() {
            try Data(seed).write(to: folder.appending(path: "inputs/seed-\(index)"))
        }
        let lines = (commonWords + chosen.words).map {
            "\"\($0.utf8.map { String(format: "\\x%02x", $0) }.joined())\"\n"
        }
        try Data(lines.joined().utf8).write(to: folder.appending(path: "words"))
    } catch {
        fatalError("the seeds cannot be written: \(error)")
    }
    return 0
}

/// Checks one input.
///
/// - Parameters:
///   - bytes: The input.
///   - count: Its length.
/// - Returns: 0.
@_cdecl("LLVMFuzzerTestOneInput")
public func check(_ bytes: UnsafePointer<UInt8>?, count: Int) -> CInt {
    let start = clock()
    do { try chosen?.check(Array(UnsafeBufferPointer(start: bytes, count: count))) } catch { fatalError("\(error)") }
    require(clock() - start < longestCheck, "the input took too long")
    return 0
}
