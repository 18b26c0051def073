// SPDX-License-Identifier: Apache-2.0

import HoldfastCodec
import Testing

@Suite struct UntypedJSONTests {
    private func converted(_ json: String) throws -> String {
        let bytes = try MessagePackEncoder().encode(UntypedJSON(Array(json.utf8)))
        return try MessagePackDecoder().decode(MessagePackValue.self, from: bytes[...]).description
    }

    @Test(arguments: [
        #"{"b":[1,1.0,-0.5,null,true,{}],"a":null,"7":[]}"#, "[-9223372036854775808,18446744073709551615,1e+300]",
        #"[{"$binary":"AQI="},{"$timestamp":"2026-12-21T07:00:00.500000000Z"},{"$double":"-inf"}]"#,
    ])
    func `a value comes back from MessagePack as it was`(json: String) throws {
        #expect(try self.converted(json) == json)
    }

    @Test(arguments: [
        "18446744073709551616", "0.12345678901234567890", "1e999", "1e-999", #"{"a":1,"a":2}"#, #"{"$binary":"?"}"#,
        #"{"$binary":1}"#, #"{"$timestamp":"2026-02-31T07:00:00Z"}"#, #"{"$extension":5,"data":"AQI="}"#,
    ])
    func `a value that would change is refused`(json: String) {
        #expect(throws: EncodingError.self) { try self.converted(json) }
    }
}
