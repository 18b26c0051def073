// SPDX-License-Identifier: Apache-2.0

/// The text form of an owner in Redis and PostgreSQL: `instance-serial host pid started program label`, with tabs.
///
/// Every acquire request contains it. It is shorter than JSON and needs no parser.
extension OwnerID {
    /// The owner as one line.
    package var line: String { self.id + self.process.fields + (self.label ?? "") }

    /// Parses a ``line``; `nil` if the text is invalid.
    package init?(line: some StringProtocol) {
        let fields = line.utf8.split(separator: UInt8(ascii: "\t"), maxSplits: 5, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        guard fields.count == 6, let (instance, serial) = OwnerID.parse(id: fields[0]),
            let pid = Int32(fields[2]), let started = UInt64(fields[3])
        else { return nil }
        self.init(
            process: ProcessIdentity(
                instance: instance,
                host: fields[1].withoutControls,
                pid: pid,
                started: started,
                program: fields[4].withoutControls
            ),
            serial: serial,
            label: fields[5].isEmpty ? nil : fields[5]
        )
    }
}

extension ProcessIdentity {
    /// The fields of ``OwnerID/line`` from the host to the program, with the tabs around them.
    package var fields: String {
        "\t\(self.host.withoutControls)\t\(self.pid)\t\(self.started)\t\(self.program.withoutControls)\t"
    }
}

extension String {
    /// The text with `?` for each control character, which would break a line format and could affect terminals.
    package var withoutControls: String {
        guard self.unicodeScalars.contains(where: Resource.isControl) else { return self }
        return String(String.UnicodeScalarView(self.unicodeScalars.map { Resource.isControl($0) ? "?" : $0 }))
    }
}
