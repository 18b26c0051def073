// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastPython

@Suite("Keys that Python knows")
struct KeyTests {
    @Test func `each library has its own form of keys`() {
        let forms: [(PythonPartner, String)] = [
            (.django(), ":1:products:42"), (.djangoRedis(prefix: "shop", version: 3), "shop:3:products:42"),
            (.flaskCaching(), "flask_cache_products:42"), (.cachelib(), "products:42"), (.dogpile, "products:42"),
            (.aiocache(), "products:42"), (.aiocache(namespace: "api"), "api:products:42"), (.cashews(), "products:42"),
        ]
        for (partner, key) in forms {
            #expect(PythonKeys(partner.keys, cache: "products").value("42") == key)
        }
    }

    @Test func `a cache without its name in the keys reaches every key of the partner`() {
        var rule = PythonKeyRule(prefix: ":1:")
        rule.includesCacheName = false
        let keys = PythonKeys(rule, cache: "any")
        #expect(keys.value("views.decorators.cache") == ":1:views.decorators.cache")
        #expect(keys.key(from: ":1:x") == "x")
        #expect(keys.key(from: ":2:x") == nil)
    }

    @Test func `two caches share no key, and notes are not listed`() {
        let one = PythonKeys(PythonKeyRule(), cache: "a:b")
        #expect(one.value("c") == "a%3Ab:c")
        #expect(PythonKeys(PythonKeyRule(), cache: "a").key(from: one.value("c")) == nil)
        let all = PythonKeys(PythonKeyRule(includesCacheName: false), cache: "x")
        #expect(all.key(from: all.note("k")) == nil)
        #expect(all.key(from: all.generations) == nil)
    }

    @Test func `patterns match prefixes only as they are`() {
        #expect(PythonKeys(PythonKeyRule(), cache: "a*").glob("b[c]") == #"a\*:b\[c\]*"#)
    }
}
