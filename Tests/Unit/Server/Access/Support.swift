// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAccess
import Testing

/// A moment in the tests, and others after it.
let noon = Date(timeIntervalSince1970: 1_798_027_200)  // 2026-12-23 12:00 UTC

extension Date {
    func after(_ duration: Duration) -> Date { self.addingTimeInterval(duration / .seconds(1)) }
}

func address(_ text: String) throws -> IPAddress { try #require(IPAddress(text)) }

/// The message of the error that a text causes.
func problem(with text: String) -> String? {
    do {
        _ = try AccessPolicy(text, source: "access.json")
        return nil
    } catch {
        return "\(error)"
    }
}

/// A folder that is removed with its content.
final class Folder: Sendable {
    let path = FileManager.default.temporaryDirectory.path + "/holdfast-access-\(UUID().uuidString)"

    init() throws { try FileManager.default.createDirectory(atPath: self.path, withIntermediateDirectories: false) }

    deinit { try? FileManager.default.removeItem(atPath: self.path) }

    func file(_ name: String) -> String { "\(self.path)/\(name)" }
}
