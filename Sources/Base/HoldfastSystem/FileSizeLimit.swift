// SPDX-License-Identifier: Apache-2.0

/// The limit of a process for the size of files (`ulimit -f`).
///
/// A write beyond it fails with `EFBIG` and also raises SIGXFSZ, which ends the process by default.
package enum FileSizeLimit {
    /// Writes at the end of a file like `write(2)`, without the signal.
    package static func write(to descriptor: Int32, bytes: UnsafeRawBufferPointer) -> Int {
        #if canImport(Darwin)
        // Darwin sends the signal to the process, where any thread can take it, so the write must not happen.
        var (limit, status) = (rlimit(), stat())
        if getrlimit(RLIMIT_FSIZE, &limit) == 0, fstat(descriptor, &status) == 0, status.isRegularFile,
            status.st_size >= limit.rlim_cur
        {
            errno = EFBIG
            return -1
        }
        return HoldfastSystem.write(descriptor, bytes.baseAddress, bytes.count)
        #else
        // Linux sends the signal to this thread, which blocks it and then discards it.
        var (signals, previous) = (sigset_t(), sigset_t())
        sigemptyset(&signals)
        sigaddset(&signals, SIGXFSZ)
        pthread_sigmask(SIG_BLOCK, &signals, &previous)
        let count = HoldfastSystem.write(descriptor, bytes.baseAddress, bytes.count)
        let code = errno
        var noWait = timespec()
        if count < 0, sigismember(&previous, SIGXFSZ) == 0 { sigtimedwait(&signals, nil, &noWait) }
        pthread_sigmask(SIG_SETMASK, &previous, nil)
        errno = code
        return count
        #endif
    }
}
