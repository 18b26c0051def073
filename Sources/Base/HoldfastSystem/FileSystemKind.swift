// SPDX-License-Identifier: Apache-2.0

/// The type of the file system of a path.
package struct FileSystemKind: Sendable {
    /// The name of the type, such as `ext4` or `apfs`.
    package let name: String
    /// Whether other machines can use the same files.
    package let isNetwork: Bool
}

#if canImport(Darwin)
extension FileSystemKind {
    /// Finds the file system of a path; `nil` if it cannot be determined.
    package init?(of path: String) {
        var info = statfs()
        guard statfs(path, &info) == 0 else { return nil }
        let name = withUnsafeBytes(of: info.f_fstypename) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
        self.init(name: name, isNetwork: info.f_flags & UInt32(MNT_LOCAL) == 0)
    }
}
#else
extension FileSystemKind {
    private static let networkNames: Set = [
        "nfs", "nfs4", "cifs", "smb3", "smbfs", "ceph", "glusterfs", "fuse.glusterfs", "fuse.sshfs", "fuse.s3fs",
        "fuse.rclone", "afs", "lustre", "9p", "virtiofs", "vboxsf", "fuse.vmhgfs-fuse", "gfs2", "ocfs2", "beegfs",
        "gpfs",
    ]

    /// Finds the file system of a path in `/proc/self/mountinfo` (see proc(5)); `nil` if it cannot be determined.
    package init?(of path: String) {
        var info = stat()
        guard stat(path, &info) == 0, let mounts = SmallFile.text("/proc/self/mountinfo", limit: 1 << 20) else {
            return nil
        }
        let major = (info.device >> 8) & 0xFFF | (info.device >> 32) & ~0xFFF
        let minor = info.device & 0xFF | (info.device >> 12) & ~0xFF
        guard let name = Self.name(ofDevice: "\(major):\(minor)", in: mounts) else { return nil }
        self.init(name: name, isNetwork: Self.networkNames.contains(name))
    }

    /// Finds the type of a device in the text of `mountinfo`, which is the first word after the dash.
    private static func name(ofDevice device: String, in mounts: String) -> String? {
        for line in mounts.split(separator: "\n") {
            let words = line.split(separator: " ")
            guard words.count > 3, words[2] == device, let dash = words.firstIndex(of: "-"), dash + 1 < words.count
            else { continue }
            return String(words[dash + 1])
        }
        return nil
    }
}
#endif
