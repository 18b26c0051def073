// SPDX-License-Identifier: Apache-2.0

// Tells the thread sanitizer when a contended `Synchronization.Mutex` changes hands.
//
// An uncontended lock is an atomic operation in the caller, which the sanitizer sees. A contended one is a futex call in
// libswiftSynchronization, which it does not see, so it would report the protected state as a race. These definitions
// take the place of the two functions of that library, and call them. Unlike a suppression, they hide no real race.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <sanitizer/tsan_interface.h>
#include <stdint.h>

#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))
#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

SWIFT void lock(uint32_t thread, SELF void *mutex) __asm__(LOCK);
SWIFT void unlock(SELF void *mutex) __asm__(UNLOCK);

static __typeof__(lock) *library_lock;
static __typeof__(unlock) *library_unlock;

__attribute__((constructor)) static void find_functions(void) {
    library_lock = dlsym(RTLD_NEXT, LOCK);
    library_unlock = dlsym(RTLD_NEXT, UNLOCK);
}

SWIFT void lock(uint32_t thread, SELF void *mutex) {
    library_lock(thread, mutex);
    __tsan_acquire(mutex);
}

SWIFT void unlock(SELF void *mutex) {
    __tsan_release(mutex);
    library_unlock(mutex);
}
