// SPDX-License-Identifier: Apache-2.0
#define _GNU_SOURCE
#include "internal.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct hf_inherited hf_inherited;

const int hf_handled[HF_HANDLED_COUNT] = {SIGINT,  SIGTERM,  SIGHUP,  SIGQUIT, SIGUSR1,
                                            SIGUSR2, SIGWINCH, SIGCONT, SIGTSTP};
static int channel[2] = {-1, -1};
static hf_signal_callback signal_callback;
static void *signal_context;

static void note(int number);

/// Has `note` called for a signal.
static void handle(int number) {
    struct sigaction action = {.sa_handler = note, .sa_flags = SA_RESTART};
    sigfillset(&action.sa_mask);
    sigaction(number, &action, NULL);
}

/// Passes the signal's number to the thread that waits for it. Blocking the signals in all threads would be simpler, but
/// the main thread of an asynchronous Swift program sleeps in sigsuspend() with all signals let through.
static void note(int number) {
    int before = errno;
    unsigned char byte = (unsigned char)number;
    ssize_t ignored = write(channel[1], &byte, 1);
    (void)ignored;
    errno = before;
}

static char **own_arguments;
static size_t own_arguments_size;

/// glibc hands main's arguments to constructors, too.
__attribute__((constructor)) static void find_arguments(int count, char **arguments) {
    if (count < 1 || arguments == NULL) return;
    own_arguments = arguments;
    char *last = arguments[count - 1];
    own_arguments_size = (size_t)(last + strlen(last) - arguments[0]);
}

void hf_rename_process(const char *name) {
    if (own_arguments == NULL) return;
    memset(own_arguments[0], 0, own_arguments_size);
    strncpy(own_arguments[0], name, own_arguments_size);
}

static int ascending(const void *left, const void *right) { return *(const int *)left - *(const int *)right; }

/// Remembers which descriptors this process was started with.
static void find_descriptors(void) {
    DIR *folder = opendir("/proc/self/fd");
    if (folder == NULL) return;
    int capacity = 0;
    for (struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        int descriptor = atoi(entry->d_name);
        if (descriptor <= STDERR_FILENO || descriptor == dirfd(folder)) continue;
        if (fcntl(descriptor, F_GETFD) & FD_CLOEXEC) continue;
        if (hf_inherited.descriptor_count == capacity) {
            capacity = capacity * 2 + 8;
            int *larger = realloc(hf_inherited.descriptors, (size_t)capacity * sizeof *larger);
            if (larger == NULL) break;
            hf_inherited.descriptors = larger;
        }
        hf_inherited.descriptors[hf_inherited.descriptor_count++] = descriptor;
    }
    closedir(folder);
    if (hf_inherited.descriptor_count > 0) {
        qsort(hf_inherited.descriptors, (size_t)hf_inherited.descriptor_count, sizeof(int), ascending);
    }
}

static void close_on_exec(unsigned first, unsigned last) {
    const unsigned only_on_exec = 1u << 2;  // CLOSE_RANGE_CLOEXEC, since Linux 5.11
    if (first > last || syscall(SYS_close_range, first, last, only_on_exec) == 0) return;
    for (unsigned descriptor = first; descriptor <= last && descriptor < 65536; descriptor++) {
        fcntl((int)descriptor, F_SETFD, FD_CLOEXEC);
    }
}

void hf_close_own_on_exec(void) {
    unsigned next = STDERR_FILENO + 1;
    for (int i = 0; i < hf_inherited.descriptor_count; i++) {
        unsigned descriptor = (unsigned)hf_inherited.descriptors[i];
        close_on_exec(next, descriptor - 1);
        next = descriptor + 1;
    }
    close_on_exec(next, ~0u);
}

void hf_signals_prepare(void) {
    // A descriptor that was closed at the start must not be given to a file, socket or pipe of ours: what is written to
    // stdout would go there. It stays as good as closed: the wrong direction makes each read and write fail.
    for (int descriptor = STDIN_FILENO; descriptor <= STDERR_FILENO; descriptor++) {
        if (fcntl(descriptor, F_GETFD) >= 0) continue;
        open("/dev/null", (descriptor == STDIN_FILENO ? O_WRONLY : O_RDONLY) | O_CLOEXEC);
    }
    find_descriptors();
    sigprocmask(SIG_SETMASK, NULL, &hf_inherited.mask);
    sigaction(SIGPIPE, NULL, &hf_inherited.pipe);
    sigaction(SIGCHLD, NULL, &hf_inherited.child);
    hf_inherited.known = 1;
    // waitpid() answers nothing while SIGCHLD is ignored.
    struct sigaction standard = {.sa_handler = SIG_DFL};
    sigaction(SIGCHLD, &standard, NULL);
    // A reader that is gone must not end the command.
    struct sigaction ignored = {.sa_handler = SIG_IGN};
    sigaction(SIGPIPE, &ignored, NULL);
}

static void *wait_for_signals(void *unused) {
    (void)unused;
    unsigned char number;
    for (;;) {
        if (read(channel[0], &number, 1) == 1) signal_callback(number, signal_context);
    }
    return NULL;
}

int hf_signals_start(hf_signal_callback callback, void *context) {
    signal_callback = callback;
    signal_context = context;
    if (pipe2(channel, O_CLOEXEC) != 0) return errno;
    // A handler must not wait: when the pipe is full, thousands of signals are in flight already.
    fcntl(channel[1], F_SETFL, O_NONBLOCK);
    pthread_t thread;
    int problem = pthread_create(&thread, NULL, wait_for_signals, NULL);
    if (problem != 0) return problem;
    pthread_detach(thread);
    for (size_t i = 0; i < HF_HANDLED_COUNT; i++) {
        struct sigaction before;
        // What somebody chose to ignore (nohup, a background job of a script) stays ignored, for the child too.
        if (sigaction(hf_handled[i], NULL, &before) == 0 && before.sa_handler != SIG_IGN) handle(hf_handled[i]);
    }
    return 0;
}

/// Has this thread get a signal as if it had never been handled.
static void get_unhandled(int number) {
    struct sigaction standard = {.sa_handler = SIG_DFL};
    sigaction(number, &standard, NULL);
    sigset_t one;
    sigemptyset(&one);
    sigaddset(&one, number);
    pthread_sigmask(SIG_UNBLOCK, &one, NULL);
    pthread_kill(pthread_self(), number);
}

void hf_signals_die(int number) {
    // The command's end may be worth a core dump; that of holdfast is not.
    prctl(PR_SET_DUMPABLE, 0);
    get_unhandled(number);
    // The first process of a container does not die of its own signals.
    _exit(128 + number);
}

void hf_signals_stop(void) {
    get_unhandled(SIGTSTP);
    handle(SIGTSTP);
}

static int open_terminal(void) { return open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY); }

int hf_has_terminal(void) {
    int terminal = open_terminal();
    if (terminal >= 0) close(terminal);
    return terminal >= 0;
}

/// Gives the terminal to a process group, from the foreground or from the background.
static void give_terminal(int terminal, pid_t group) {
    sigset_t output, before;
    sigemptyset(&output);
    sigaddset(&output, SIGTTOU);
    pthread_sigmask(SIG_BLOCK, &output, &before);
    tcsetpgrp(terminal, group);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}

void hf_stop_with(pid_t command) {
    pid_t parent = getppid(), own = getpgrp();
    int is_job_of_shell = parent > 0 && getsid(parent) == getsid(0) && getpgid(parent) != own;
    int terminal = is_job_of_shell ? open_terminal() : -1;
    if (terminal < 0) return;
    pid_t foreground = tcgetpgrp(terminal);
    if (foreground == own || foreground == getpgid(command)) {
        pthread_kill(pthread_self(), SIGSTOP);  // of this thread, so that it stops here and not a moment later
        // `fg` gives the terminal to our group. A shell that runs as the command had it for its own.
        if (foreground != own && tcgetpgrp(terminal) == own) give_terminal(terminal, foreground);
    }
    close(terminal);
}

int64_t hf_boot_time(void) {
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

static int64_t nanoseconds(struct timeval time) { return (int64_t)time.tv_sec * 1000000000 + time.tv_usec * 1000; }

int64_t hf_cpu_time(void) {
    struct rusage own;
    getrusage(RUSAGE_SELF, &own);
    return nanoseconds(own.ru_utime) + nanoseconds(own.ru_stime);
}

char *const *hf_environment(void) { return environ; }
