// SPDX-License-Identifier: Apache-2.0

/// The limit of a process for the size of files (`ulimit -f`).
///
/// A write beyond it fails with `EFBIG` and also raises SIGXFSZ, which ends the process by default.
package enum FileSizeLimit {
    /// Like `write(2)` of one or more bytes at the end of a file, without the signal.
    package static func write(to descriptor: Int32, bytes: UnsafeRawBufferPointer) -> Int {
        #if canImport(Darwin)
        // Darwin sends the signal to the process, where any thread can take it, so no write may exceed the limit.
        var (limit, status, count) = (rlimit(), stat(), bytes.count)
        if getrlimit(RLIMIT_FSIZE, &limit) == 0, fstat(descriptor, &status) == 0, status.isRegularFile {
            count = min(count, Int(clamping: limit.rlim_cur) - Int(status.st_size))
        }
        guard count > 0 else {
            errno = EFBIG
            return -1
        }
        return HoldfastSystem.write(descriptor, bytes.baseAddress, count)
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
