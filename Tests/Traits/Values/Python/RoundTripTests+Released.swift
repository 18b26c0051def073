// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import Testing

extension RoundTripTests {
    @Test(arguments: Codec.allCases)
    func `entries of released versions stay readable`(_ codec: Codec) throws {
        guard let bytes = Self.released(by: codec) else { return }
        let id = try #require(UUID(uuidString: "0F8FAD5B-D9CB-469F-A165-70867728950E"))
        let order = Order(
            id: id,
            number: .max,
            name: "no",
            discount: nil,
            weight: 5,
            ratio: 0.1,
            total: try #require(Decimal(string: "1234567890123456789.25")),
            placed: Date(timeIntervalSince1970: 1_770_000_000.25),
            wait: .milliseconds(1500),
            tags: ["a"],
            counts: [7: nil],
            owners: [id: "b"],
            sizes: [.small: true],
            flags: [true: 0]
        )
        let found = try codec.make(for: Order.self).decode(Array(bytes)[...])
        #expect(exactDescription(of: found) == exactDescription(of: order))
    }

    private static func released(by codec: Codec) -> Data? {
        switch codec {
        case .json:
            Data(
                """
                {"counts":[7,null],"flags":[true,0],"id":"0F8FAD5B-D9CB-469F-A165-70867728950E","name":"no","number"\
                :18446744073709551615,"owners":["0F8FAD5B-D9CB-469F-A165-70867728950E","b"],"placed":791692800.25,"r\
                atio":0.1,"sizes":["small",true],"tags":["a"],"total":1234567890123456789.25,"wait":[0,1500000000000\
                000000],"weight":5}
                """.utf8
            )
        case .djangoJSON:
            Data(
                """
                {"counts":[7,null],"flags":[true,0],"id":"0F8FAD5B-D9CB-469F-A165-70867728950E","name":"no","number"\
                :18446744073709551615,"owners":["0F8FAD5B-D9CB-469F-A165-70867728950E","b"],"placed":"2026-02-02T02:\
                40:00.250Z","ratio":0.1,"sizes":["small",true],"tags":["a"],"total":1234567890123456789.25,"wait":[0\
                ,1500000000000000000],"weight":5}
                """.utf8
            )
        case .propertyList:
            Data(
                base64Encoded: """
                    YnBsaXN0MDDdAQIDBAUGBwgJCgsMDQ4PEBESEyQlJyksLjBSaWRWbnVtYmVyVG5hbWVWd2VpZ2h0VXJhdGlvVXRvdGFsVnBsYWNl\
                    ZFR3YWl0VHRhZ3NWY291bnRzVm93bmVyc1VzaXplc1VmbGFnc18QJDBGOEZBRDVCLUQ5Q0ItNDY5Ri1BMTY1LTcwODY3NzI4OTUw\
                    RRQAAAAAAAAAAP//////////Um5vI0AUAAAAAAAAIj3MzM3VFBUWFxgZGhscHVhleHBvbmVudFZsZW5ndGhaaXNOZWdhdGl2ZVlp\
                    c0NvbXBhY3RYbWFudGlzc2ET//////////4QBQgJqB4fICEiIyMjEWxNES82EZ+BEbFOEAYQADNBx5gjACAAAKIjJhQAAAAAAAAA\
                    ABTREg17FgAAoShRYaIqKxAHVSRudWxsog4tUWKiLxxVc21hbGyiHCMACAAjACYALQAyADkAPwBFAEwAUQBWAF0AZABqAHAAlwCo\
                    AKsAtAC5AMQAzQDUAN8A6QDyAPsA/QD+AP8BCAELAQ4BEQEUARYBGAEhASQBNQE3ATkBPAE+AUQBRwFJAUwBUgAAAAAAAAIBAAAA\
                    AAAAADEAAAAAAAAAAAAAAAAAAAFV
                    """
            )
        case .messagePack, .djangoMessagePack:
            Data(
                base64Encoded: """
                    jaZjb3VudHOSB8ClZmxhZ3OSwwCiaWTZJDBGOEZBRDVCLUQ5Q0ItNDY5Ri1BMTY1LTcwODY3NzI4OTUwRaRuYW1lom5vpm51bWJl\
                    cs///////////6Zvd25lcnOS2SQwRjhGQUQ1Qi1EOUNCLTQ2OUYtQTE2NS03MDg2NzcyODk1MEWhYqZwbGFjZWTX/zuaygBpgA6A\
                    pXJhdGlvyj3MzM2lc2l6ZXOSpXNtYWxsw6R0YWdzkaFhpXRvdGFstjEyMzQ1Njc4OTAxMjM0NTY3ODkuMjWkd2FpdJIAzxTREg17\
                    FgAApndlaWdodMtAFAAAAAAAAA==
                    """
            )
        case .pickle, .django:
            Data(
                base64Encoded: """
                    gAR9KIwCaWSMBHV1aWSMBFVVSUSTlIwkMGY4ZmFkNWItZDljYi00NjlmLWExNjUtNzA4Njc3Mjg5NTBlhVKMBm51bWJlcooJ////\
                    //////8AjARuYW1ljAJub4wGd2VpZ2h0R0AUAAAAAAAAjAVyYXRpb0c/uZmZoAAAAIwFdG90YWyMB2RlY2ltYWyMB0RlY2ltYWyT\
                    lIwWMTIzNDU2Nzg5MDEyMzQ1Njc4OS4yNYVSjAZwbGFjZWSMCGRhdGV0aW1ljAhkYXRldGltZZOUQwoH6gICAigAA9CQjAhkYXRl\
                    dGltZYwIdGltZXpvbmWTlIwIZGF0ZXRpbWWMCXRpbWVkZWx0YZOUSwBLAEsAh1KFUoZSjAR3YWl0aARLAEsBSiChBwCHUowEdGFn\
                    c10ojAFhZYwGY291bnRzXShLB05ljAZvd25lcnNdKGgAjCQwZjhmYWQ1Yi1kOWNiLTQ2OWYtYTE2NS03MDg2NzcyODk1MGWFUowB\
                    YmWMBXNpemVzXSiMBXNtYWxsiGWMBWZsYWdzXSiISwBldS4=
                    """
            )
        #if YAML
        case .yaml:
            Data(
                """
                counts:
                - 7
                - null
                flags:
                - true
                - 0
                id: 0F8FAD5B-D9CB-469F-A165-70867728950E
                name: 'no'
                number: 18446744073709551615
                owners:
                - 0F8FAD5B-D9CB-469F-A165-70867728950E
                - b
                placed: 2026-02-02T02:40:00.25Z
                ratio: 1.00000001490116e-1
                sizes:
                - small
                - true
                tags:
                - a
                total: 1234567890123456789.25
                wait:
                - 0
                - 1500000000000000000
                weight: 5e+0
                """.utf8
            )
        #endif
        default: nil
        }
    }
}
