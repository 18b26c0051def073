// SPDX-License-Identifier: Apache-2.0

import HoldfastAlerts
import Testing

@Suite("Metrics as text")
struct ExpositionTests {
    @Test("samples with labels, escapes and special values")
    func samples() {
        let text = """
            # HELP a_total Things.
            # TYPE a_total counter
            a_total 12
            a_total{path="/a b",text="1\\"2\\\\3\\n4}"} 1.5e3 1797765954666
              b_bucket{le="+Inf",} 3 # {trace="x"} 0.5
            c +Inf
            # EOF

            """
        #expect(
            MetricSample.samples(in: text) == [
                MetricSample("a_total", value: 12),
                MetricSample("a_total", labels: ["path": "/a b", "text": "1\"2\\3\n4}"], value: 1500),
                MetricSample("b_bucket", labels: ["le": "+Inf"], value: 3),
                MetricSample("c", value: .infinity),
            ]
        )
        #expect(MetricSample.samples(in: "d NaN").first?.value.isNaN == true)
    }

    @Test(
        "lines that are no samples are ignored",
        arguments: [
            "", "a", "a{", "a{b", "a{b=", "a{b=\"", "a{b=\"c", "a{b=\"c\\", "a{b=\"c\"", "a{b=\"c\"}", "a x", "{} 1",
            "\u{0}",
        ]
    )
    func broken(_ line: String) { #expect(MetricSample.samples(in: "\(line)\nz 1").map(\.name) == ["z"]) }
}
