// SPDX-License-Identifier: Apache-2.0

#if Macros
import Testing

@testable import HoldfastMacrosPlugin

@Suite("Key templates")
struct KeyTemplateTests {
    @Test("A template consists of texts and placeholders")
    func parts() throws {
        let template = try KeyTemplate("stock/{shelf}:{order.id}")
        #expect(
            template.parts == [
                .text("stock/"), .value(.init(path: "shelf", offset: 6)), .text(":"),
                .value(.init(path: "order.id", offset: 14)),
            ]
        )
        #expect(template.placeholders.map(\.name) == ["shelf", "order"])
        #expect(template.placeholders.map(\.members) == ["", ".id"])
    }

    @Test("A template without placeholders consists of one text")
    func text() throws { #expect(try KeyTemplate("nightly").parts == [.text("nightly")]) }

    @Test(
        "Errors are reported at their position",
        arguments: [
            ("", "the text is empty", 0),
            ("stock/{shelf", "this '{' has no '}' after it", 6),
            ("{a{b}", "this '{' has no '}' after it", 0),
            ("é/shelf}", "this '}' has no '{' before it", 8),
            ("a/{}", "'{}' names no parameter", 2),
            ("{two words}", "'two words' is not the name of a parameter", 0),
            ("{order.}", "'order.' is not the name of a parameter", 0),
            ("{1}", "'1' is not the name of a parameter", 0),
        ]
    )
    func problems(template: String, message: String, offset: Int) {
        #expect(throws: KeyTemplate.Problem(message: message, offset: offset)) { try KeyTemplate(template) }
    }

    @Test("The characters between placeholders are the separators")
    func separators() throws {
        #expect(try KeyTemplate("a:b/{a}").separators().isEmpty)
        #expect(try KeyTemplate("x:{a}/{b} - {c}/end.").separators() == "/ -")
    }

    @Test("Placeholders need a separator between them", arguments: ["{a}{b}", "{a}x{b}", "{a}%{b}", "{a}é{b}"])
    func missingSeparator(template: String) throws {
        let template = try KeyTemplate(template)
        #expect(throws: KeyTemplate.Problem.self) { try template.separators() }
    }
}
#endif
