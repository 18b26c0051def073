// SPDX-License-Identifier: Apache-2.0

/// The atomic replacement of a file: readers find either the complete old file or the complete new one.
///
/// ```swift
/// let replacement = try FileReplacement(of: path, draft: path + ".new")
/// try replacement.file.write(bytes)
/// try replacement.file.flush()
/// try replacement.commit()
/// try FileReplacement.flushDirectory(of: path)
/// ```
///
/// The first flush keeps the file complete after a power cut, and the second ensures that it is the new one. The draft
/// is removed if the value is destroyed without a commit.
package struct FileReplacement: ~Copyable {
    /// Not private: optimised code of Swift 6.2.3 in other modules can refer to this type, and would not link.
    package struct Draft: ~Copyable {
        let path: String
        var isRenamed = false

        deinit { if !self.isRenamed { unlink(self.path) } }
    }

    /// The new file, open for reading and appending.
    package let file: FileDescriptor
    private var draft: Draft
    private let path: String

    /// Creates an empty draft.
    ///
    /// - Parameters:
    ///   - path: The file to replace or create.
    ///   - draft: A path in the same directory that does not exist; by default one with the id of the process.
    ///   - mode: The mode of the new file.
    /// - Throws: ``FileError``.
    package init(of path: String, draft: String? = nil, mode: mode_t = 0o600) throws(FileError) {
        let draft = draft ?? "\(path).\(getpid()).tmp"
        let file = try FileDescriptor(opening: draft, flags: O_RDWR | O_APPEND | O_CREAT | O_EXCL, mode: mode)
        self.file = file
        self.draft = Draft(path: draft)
        self.path = path
    }

    /// Renames the draft, and returns the file, which is still open.
    @discardableResult
    package consuming func commit() throws(FileError) -> FileDescriptor {
        guard rename(self.draft.path, self.path) == 0 else { throw FileError(to: "rename", path: self.draft.path) }
        self.draft.isRenamed = true
        return self.file
    }

    /// Waits until the name of a file would survive a power cut.
    package static func flushDirectory(of path: String) throws(FileError) {
        let directory = path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
        try FileDescriptor(opening: directory, flags: O_RDONLY | O_DIRECTORY, followsLinks: true).flush()
    }
}
