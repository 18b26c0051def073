// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCommands
import HoldfastPrometheus
import Testing

@Suite("Files for monitoring")
struct MonitoringTests {
    /// The folder with the files, in this checkout.
    private static let folder = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "../../../../Docs/Monitoring")

    @Test("rules and dashboard use metrics that exist")
    func names() throws {
        for file in MonitoringExportCommand.files {
            let names = file.text.matches(of: /holdfast_[a-z_]+/).map { String($0.output) }
            #expect(!names.isEmpty)
            for name in Set(names) {
                let metric = name.hasSuffix("_bucket") ? String(name.dropLast(7)) : name
                #expect(MetricDescription.texts[metric] != nil, "\(metric) in \(file.name)")
            }
        }
    }

    @Test("the dashboard is JSON, and its panels do not overlap")
    func dashboard() throws {
        let parsed = try JSONSerialization.jsonObject(with: Data(GrafanaDashboard.file.utf8))
        let panels = try #require((parsed as? [String: Any])?["panels"] as? [[String: Any]])
        var cells: Set<[Int]> = []
        for panel in panels {
            let place = try #require(panel["gridPos"] as? [String: Int])
            let (x, y) = (place["x"] ?? 0, place["y"] ?? 0)
            for column in x..<x + (place["w"] ?? 0) {
                for line in y..<y + (place["h"] ?? 0) { #expect(cells.insert([column, line]).inserted) }
            }
        }
        #expect(Set(panels.compactMap { $0["id"] as? Int }).count == panels.count)
    }

    @Test("the documentation has the present files; to update them: holdfast monitoring export Docs/Monitoring --force")
    func documented() throws {
        for file in MonitoringExportCommand.files {
            #expect(try String(contentsOf: Self.folder.appending(path: file.name), encoding: .utf8) == file.text)
        }
    }
}
