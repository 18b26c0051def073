// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import Yams

/// A file with settings, in YAML or JSON, in which `tls.key: …` and `tls: { key: … }` are the same.
struct SettingsFile {
    private let path: String

    init(_ path: String) { self.path = path }

    /// The values by their keys.
    ///
    /// - Throws: ``CommandFailure`` if the file cannot be read, or a setting is unknown or given twice.
    func values() throws -> [String: ServeSettings.Value] {
        guard let root = try self.document() else { return [:] }
        guard let mapping = root.mapping else {
            throw CommandFailure(setting: "\(self.path) has no settings; write one as `listen: 8600`")
        }
        var values: [String: ServeSettings.Value] = [:]
        try self.add(mapping, prefix: "", to: &values)
        return values
    }

    private func add(_ mapping: Node.Mapping, prefix: String, to values: inout [String: ServeSettings.Value]) throws {
        for (name, node) in mapping {
            let key = prefix + (name.string ?? "")
            let location = "\(self.path):\(name.mark?.line ?? 1)"
            if let member = ServeSettings.keys.first(where: { $0.hasPrefix("\(key).") }) {
                guard let group = node.mapping, !group.isEmpty else {
                    throw CommandFailure(setting: "\(location): \(key) must contain settings, such as \(member)")
                }
                try self.add(group, prefix: "\(key).", to: &values)
                continue
            }
            guard ServeSettings.keys.contains(key) else {
                let known = ServeSettings.keys.sorted().joined(separator: ", ")
                throw CommandFailure(setting: "\(location): unknown setting \(key); known are \(known)")
            }
            guard let text = node.null == nil ? node.scalar?.string : "" else {
                throw CommandFailure(setting: "\(location): \(key) must have one value")
            }
            guard values.updateValue(.init(text: text, origin: "\(location): \(key)"), forKey: key) == nil else {
                throw CommandFailure(setting: "\(location): \(key) is given twice; remove one")
            }
        }
    }

    private func document() throws -> Node? {
        let file: FileDescriptor
        do { file = try FileDescriptor(opening: self.path, flags: O_RDONLY, followsLinks: true) } catch {
            throw CommandFailure(setting: "cannot read \(self.path): \(error.reason)")
        }
        let text = try SecretFile.text(of: file, at: self.path)
        // A template that failed leaves such a file.
        guard !text.allSatisfy(\.isWhitespace) else {
            throw CommandFailure(setting: "\(self.path) is empty; write settings into it, or leave --config out")
        }
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (index, line) in lines.enumerated() {
            // YAML takes this character for a part of the name or the value.
            let syntax = line.prefix { !"#\"'".contains($0) }
            if syntax.contains("\u{A0}") {
                throw CommandFailure(
                    setting: "\(self.path):\(index + 1): this line has a no-break space; use a plain one"
                )
            }
        }
        // The descriptions of these errors quote the file, which can contain a password.
        do {
            let parser = try Parser(yaml: text)
            var documents: [Node] = []
            while let root = try parser.nextRoot() { if root.null == nil { documents.append(root) } }
            guard documents.count < 2 else {
                throw CommandFailure(setting: "\(self.path) has several YAML documents; remove the --- between them")
            }
            return documents.first
        } catch YamlError.duplicatedKeysInMapping(let keys, let context) {
            let key = keys.first ?? "a setting"
            throw CommandFailure(setting: "\(self.path):\(context.mark.line): \(key) is given twice; remove one")
        } catch YamlError.scanner(_, let problem, let mark, _), YamlError.parser(_, let problem, let mark, _),
            YamlError.composer(_, let problem, let mark, _)
        {
            let indentation = lines.dropFirst(max(0, mark.line - 1)).first?.prefix(while: \.isWhitespace)
            let cause = indentation?.contains("\t") == true ? "it is indented with a tab; use spaces" : problem
            throw CommandFailure(setting: "\(self.path):\(mark.line): this is not valid YAML: \(cause)")
        } catch is YamlError {
            throw CommandFailure(setting: "\(self.path) is not valid YAML; save it as UTF-8 text")
        }
    }
}
#endif
