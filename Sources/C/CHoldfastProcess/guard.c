// SPDX-License-Identifier: Apache-2.0
//
// The guard process. It was forked from a process with threads and never calls exec, so everything here is on the list of
// async-signal-safe functions or a plain system call: no allocation, no stdio, no locks.
#define _GNU_SOURCE
#include "internal.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

static const int64_t millisecond = 1000 * 1000;
/// How long what is left of the group after its leader ended has to end or to leave the group: a daemon needs a moment
/// for that, and `tee` one for the last lines.
static const int64_t leave_time = 500 * millisecond;
/// How long what is left then has to go on TERM before KILL.
static const int64_t leftover_grace = 100 * millisecond;
/// How long what is left has for cleaning up when the whole command was asked to end: its leader may be a shell, which
/// dies at once.
static const int64_t cleanup_time = 10000 * millisecond;
/// How often to look for what is left, whose leaving the group is no event.
static const int64_t leftover_interval = 10 * millisecond;
/// How often to kill again, for members that were being forked meanwhile; and when somebody refuses to be killed.
static const int64_t kill_again = 20 * millisecond, refused_again = 500 * millisecond;
/// After how long holdfast counts as not stopped together with the command.
static const int64_t stop_delay = 50 * millisecond;
/// How often to look at the deadline while exec is in flight, in milliseconds.
static const int exec_interval = 20;

/// Which processes of the command a signal is for.
enum reach { IN_GROUP = 1, OUTSIDE = 2, EVERYWHERE = 3 };

struct guard {
    struct hf_shared *shared;
    struct hf_process *table;
    int control, signals, timer;
    pid_t holdfast, child, group, session;
    pid_t leader_group;       // the leader's own group: an interactive shell, or timeout, leaves the job's
    pid_t witness;            // 0 when the guard itself is the witness: see witness_main()
    int64_t noticed[HF_SIGNAL_COUNT];  // when the guard itself got a signal last, as everybody in a service did
    int joins_job;            // the group is also holdfast's
    struct hf_passing passing;
    int stopped;              // the signal that stopped the leader, or 0
    int64_t stopped_since;    // until holdfast was told or need not be
    int asked;                // the command was asked to end by more than Ctrl-C
    int killing;              // KILL was sent
    int ended;                // the leader was reaped
    int alone;                // holdfast is gone
    pid_t refused;            // a process that may not be signalled, or 0
    pid_t refusal_told;       // the last of these that holdfast was told of
    int leftovers_told;       // what is left got TERM
    int64_t leftovers_until;  // when to go on to the next step with them
    struct hf_message last;   // the leader's end, told once the group is empty
};

static void tell(const struct guard *guard, int kind, int value) {
    struct hf_message message = {kind, value};
    while (send(guard->control, &message, sizeof message, MSG_NOSIGNAL) < 0 && errno == EINTR) {}
}

static int read_below(const struct guard *guard) {
    return hf_read_below(guard->table, getpid(), guard->session, guard->child);
}

static int is_reached(const struct guard *guard, const struct hf_process *process, enum reach reach) {
    if (process->pid == guard->witness) return 0;
    int is_in_group = process->group == guard->group || process->group == guard->leader_group;
    return is_in_group ? reach & IN_GROUP : reach & OUTSIDE && !process->is_daemon;
}

static void find_leader_group(struct guard *guard) {
    pid_t group = guard->ended ? -1 : getpgid(guard->child);
    if (group > 0) guard->leader_group = group;
}

static void deliver(struct guard *guard, int number, enum reach reach) {
    pid_t refused = 0;
    find_leader_group(guard);
    int has_group = !guard->joins_job && reach & IN_GROUP;
    if (guard->joins_job || reach & OUTSIDE) {
        // First, as the end of a process of the group makes those below it look like daemons.
        int count = read_below(guard);
        for (int i = 0; i < count; i++) {
            const struct hf_process *process = &guard->table[i];
            if (!is_reached(guard, process, has_group ? OUTSIDE : reach)) continue;
            if (kill(process->pid, number) != 0 && errno == EPERM && refused == 0) refused = process->pid;
        }
        // Without /proc there is only the leader.
        if (count == 0 && !guard->ended) kill(guard->child, number);
    }
    // One call for a group that is the command's alone: nobody can slip through by forking.
    if (has_group && kill(-guard->group, number) != 0 && errno == EPERM) refused = guard->child;
    if (refused != 0 && refused != guard->refusal_told) {
        tell(guard, HF_CHILD_REFUSED, refused);
        guard->refusal_told = refused;
    }
    if (number != SIGCONT) guard->refused = refused;  // which everybody may send within a session
}

static void kill_all(struct guard *guard, enum reach reach) {
    guard->killing = 1;
    deliver(guard, SIGKILL, reach);
}

static void restore_signals(void) {
    struct sigaction standard = {.sa_handler = SIG_DFL};
    sigaction(SIGCHLD, hf_inherited.known ? &hf_inherited.child : &standard, NULL);
    if (hf_inherited.known) sigaction(SIGPIPE, &hf_inherited.pipe, NULL);
    // Ignored signals stay ignored, as the user wished. exec would undo our handlers, but one could still run before it.
    for (size_t i = 0; i < HF_HANDLED_COUNT; i++) {
        struct sigaction now;
        if (sigaction(hf_handled[i], NULL, &now) == 0 && now.sa_handler != SIG_IGN) {
            sigaction(hf_handled[i], &standard, NULL);
        }
    }
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, hf_inherited.known ? &hf_inherited.mask : &none, NULL);
}

static void close_from(unsigned first) {
    if (syscall(SYS_close_range, first, ~0u, 0u) == 0) return;
    for (int descriptor = (int)first; descriptor < 65536; descriptor++) close(descriptor);
}

/// Writes a variable such as LISTEN_PID anew for the process that runs the command, if it means holdfast.
static void take_over(char **environment, const char *name, pid_t holdfast, char text[32]) {
    size_t length = strlen(name);
    for (; *environment != NULL; environment++) {
        if (strncmp(*environment, name, length) != 0 || strtol(*environment + length, NULL, 10) != holdfast) continue;
        char digits[12];
        int count = 0;
        for (pid_t rest = getpid(); rest > 0; rest /= 10) digits[count++] = (char)('0' + rest % 10);
        char *end = stpcpy(text, name);
        while (count > 0) *end++ = digits[--count];
        *end = 0;
        *environment = text;
    }
}

static _Noreturn void become_command(const struct hf_plan *plan, pid_t holdfast, pid_t guard, int report) {
    if (!plan->joins_job) setpgid(0, 0);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != guard) _exit(127);
    if (plan->output >= 0) dup2(plan->output, STDOUT_FILENO);
    if (hf_inherited.known) hf_close_own_on_exec();
    restore_signals();
    // By these systemd says whom its sockets and its watchdog are for. The copy that this fork has may be written to.
    char listen[32], watchdog[32];
    take_over((char **)plan->environment, "LISTEN_PID=", holdfast, listen);
    take_over((char **)plan->environment, "WATCHDOG_PID=", holdfast, watchdog);
    execvpe(plan->argv[0], plan->argv, plan->environment);
    int problem = errno;
    ssize_t ignored = write(report, &problem, sizeof problem);
    (void)ignored;
    _exit(127);
}

/// Notes what is sent to the whole job. The guard itself cannot: it stays out of the job, so that what stops or kills that
/// does not hit the guard.
static _Noreturn void witness_main(struct hf_shared *shared, pid_t guard) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != guard) _exit(0);
    prctl(PR_SET_NAME, "hf-witness");
    hf_rename_process("hf-witness");
    close_from(0);
    sigset_t all;
    sigfillset(&all);
    for (;;) {
        int number = sigwaitinfo(&all, NULL);
        if (number > 0 && number < HF_SIGNAL_COUNT) atomic_store(&shared->witnessed[number], hf_boot_time());
    }
}

/// Starts the command. Returns 0, or the errno of exec.
static int start(struct guard *guard, const struct hf_plan *plan) {
    int report[2];
    if (pipe2(report, O_CLOEXEC) != 0) return errno;
    pid_t self = getpid();
    if (plan->joins_job) {
        guard->witness = fork();
        if (guard->witness == 0) witness_main(guard->shared, self);
        if (guard->witness < 0) return errno;
    }
    guard->child = fork();
    if (guard->child < 0) return errno;
    if (guard->child == 0) become_command(plan, guard->holdfast, self, report[1]);
    if (plan->joins_job) {
        // A session of its own: with a parent in another group of its session, the job would count as one that a shell
        // can continue, and Ctrl-Z would stop it for good where there is no shell.
        setsid();
    } else {
        setpgid(guard->child, guard->child);
        guard->group = guard->child;
    }
    guard->leader_group = guard->group;
    close(report[1]);
    int problem = 0;
    ssize_t count;
    // exec may hang on a file system that does not answer: the deadline and the end of holdfast hold meanwhile, too.
    struct pollfd waits[2] = {{report[0], POLLIN, 0}, {guard->control, 0, 0}};
    while (poll(waits, 2, exec_interval) >= 0 || errno == EINTR) {
        if (waits[0].revents) break;
        int is_over = hf_boot_time() >= atomic_load(&guard->shared->deadline);
        if (is_over || (waits[1].revents & (POLLHUP | POLLERR))) kill(guard->child, SIGKILL);
    }
    do count = read(report[0], &problem, sizeof problem);
    while (count < 0 && errno == EINTR);
    close(report[0]);
    if (count == sizeof problem) {
        waitpid(guard->child, NULL, 0);
        return problem;
    }
    return 0;
}

/// Closes everything that is not the guard's: the store's connections must end with holdfast, not with us.
static void keep_only(struct guard *guard) {
    int kept[3] = {guard->control, guard->signals, guard->timer};
    for (int i = 0; i < 3; i++) kept[i] = fcntl(kept[i], F_DUPFD_CLOEXEC, 16);
    for (int i = 0; i < 3; i++) dup3(kept[i], 3 + i, O_CLOEXEC);
    guard->control = 3;
    guard->signals = 4;
    guard->timer = 5;
    close_from(6);
}

static void arm(const struct guard *guard) {
    int64_t at = atomic_load(&guard->shared->deadline), now = hf_boot_time();
    int64_t passing = hf_passing_next(&guard->passing);
    if (passing < at) at = passing;
    if (guard->stopped_since != 0 && guard->stopped_since + stop_delay < at) at = guard->stopped_since + stop_delay;
    if (guard->ended && now + leftover_interval < at) at = now + leftover_interval;
    if (guard->killing) at = now + (guard->refused != 0 ? refused_again : kill_again);
    struct itimerspec when = {{0, 0}, {0, 0}};
    if (at != INT64_MAX) {
        if (at < 1) at = 1;
        when.it_value.tv_sec = at / 1000000000;
        when.it_value.tv_nsec = at % 1000000000;
    }
    timerfd_settime(guard->timer, TFD_TIMER_ABSTIME, &when, NULL);
}

static void note_end(struct guard *guard, int status) {
    guard->ended = 1;
    guard->stopped = 0;
    guard->stopped_since = 0;
    guard->last = WIFSIGNALED(status) ? (struct hf_message){HF_CHILD_SIGNALED, WTERMSIG(status)}
                                      : (struct hf_message){HF_CHILD_EXITED, WEXITSTATUS(status)};
}

/// Reaps what ended. We are the reaper of the command's orphans, so a process of it whose parent is gone is our child.
static void reap(struct guard *guard) {
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED | WCONTINUED)) > 0) {
        if (pid == guard->witness && !WIFSTOPPED(status) && !WIFCONTINUED(status)) guard->witness = 0;
        if (pid != guard->child) continue;
        if (WIFSTOPPED(status)) {
            guard->stopped = WSTOPSIG(status);
            guard->stopped_since = hf_boot_time();
        } else if (WIFCONTINUED(status)) {
            // Somebody continued the command alone: holdfast, which stopped with it, has to go on renewing.
            if (guard->stopped && hf_is_stopped(guard->holdfast)) kill(guard->holdfast, SIGCONT);
            guard->stopped = 0;
            guard->stopped_since = 0;
        } else {
            note_end(guard, status);
        }
    }
}

/// Says when the command got each signal last from somebody else, as far as the witness and the guard can tell.
static void read_witnessed(struct guard *guard, int64_t now, int64_t times[HF_SIGNAL_COUNT]) {
    memcpy(times, guard->noticed, sizeof guard->noticed);
    find_leader_group(guard);
    // What is sent to the job does not reach a leader that has left its group.
    if (guard->witness == 0 || guard->leader_group != guard->group) return;
    uint64_t pending = hf_pending_signals(guard->witness);  // which it has not taken yet, for want of the processor
    for (int number = 1; number < HF_SIGNAL_COUNT; number++) {
        int64_t time = pending >> (number - 1) & 1 ? now : atomic_load(&guard->shared->witnessed[number]);
        if (time > times[number]) times[number] = time;
    }
}

/// Ctrl-Z stops the whole job. A command that stopped itself alone takes holdfast with it, so that the prompt comes back.
static void report_stop(struct guard *guard) {
    int64_t now = hf_boot_time(), since = guard->stopped_since;
    if (since == 0 || now < since + stop_delay) return;
    guard->stopped_since = 0;
    int64_t witnessed[HF_SIGNAL_COUNT];
    read_witnessed(guard, now, witnessed);
    int is_alone = witnessed[guard->stopped] < since - stop_delay && !hf_is_stopped(guard->holdfast);
    if (guard->joins_job && is_alone) tell(guard, HF_CHILD_STOPPED, guard->child);
}

/// Whether anything of the command is left after its leader's end.
static int is_anything_left(const struct guard *guard) {
    siginfo_t info;
    if (guard->witness == 0 && waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) != 0 && errno == ECHILD) return 0;
    if (!guard->joins_job) {
        // While anything of the group lives, its number is not given to others. A member whose parent left the group is
        // nobody's child here.
        int is_empty = waitid(P_PGID, (id_t)guard->group, &info, WEXITED | WNOHANG | WNOWAIT) != 0 && errno == ECHILD &&
                       kill(-guard->group, 0) != 0 && errno == ESRCH;
        if (!is_empty) return 1;
        if (!guard->asked) return 0;
    }
    int count = read_below(guard);
    for (int i = 0; i < count; i++) {
        if (is_reached(guard, &guard->table[i], guard->asked ? EVERYWHERE : IN_GROUP)) return 1;
    }
    return 0;
}

/// Sees to what the leader left behind. Returns 1 when there is nothing more to do.
static int end_leftovers(struct guard *guard) {
    if (!is_anything_left(guard)) return 1;
    if (guard->alone && guard->refused != 0) return 1;
    int64_t now = hf_boot_time();
    enum reach reach = guard->asked ? EVERYWHERE : IN_GROUP;
    if (guard->leftovers_until == 0) {
        guard->leftovers_until = now + (guard->asked ? cleanup_time : leave_time);
        guard->leftovers_told = guard->asked;  // the group was
        if (guard->asked) deliver(guard, SIGTERM, OUTSIDE);
        if (guard->asked) deliver(guard, SIGCONT, EVERYWHERE);
    } else if (!guard->killing && now >= guard->leftovers_until) {
        if (guard->leftovers_told) {
            kill_all(guard, reach);
        } else {
            guard->leftovers_told = 1;
            guard->leftovers_until = now + leftover_grace;
            deliver(guard, SIGTERM, reach);
            deliver(guard, SIGCONT, reach);
        }
    }
    return 0;
}

static void check_deadline(struct guard *guard) {
    if (hf_boot_time() >= atomic_load(&guard->shared->deadline)) {
        if (!guard->killing) tell(guard, HF_CHILD_DEADLINE, 0);
        guard->asked = 1;
        kill_all(guard, EVERYWHERE);
    } else if (guard->killing) {
        kill_all(guard, guard->asked ? EVERYWHERE : IN_GROUP);
    }
}

static int asks_to_end(int number) { return number == SIGTERM || number == SIGHUP || number == SIGKILL; }

/// Passes on what holdfast got, unless the command got it as well.
static void pass_signals(struct guard *guard) {
    int64_t now = hf_boot_time();
    if (hf_passing_next(&guard->passing) > now) return;
    int64_t witnessed[HF_SIGNAL_COUNT];
    read_witnessed(guard, now, witnessed);
    struct hf_verdict verdict;
    while ((verdict = hf_passing_take(&guard->passing, now, witnessed)).number != 0) {
        if (!verdict.reached) deliver(guard, verdict.number, IN_GROUP);
        int is_terminating = asks_to_end(verdict.number) || verdict.number == SIGINT || verdict.number == SIGQUIT;
        guard->asked |= asks_to_end(verdict.number);
        // What is stopped takes no notice of a signal before it goes on.
        if (is_terminating && (guard->stopped || !verdict.reached)) deliver(guard, SIGCONT, IN_GROUP);
    }
}

/// Does what holdfast asks. Returns 0 when holdfast is gone.
static int obey(struct guard *guard) {
    struct hf_message message;
    ssize_t count = recv(guard->control, &message, sizeof message, 0);
    if (count < 0 && (errno == EINTR || errno == EAGAIN)) return 1;
    if (count != sizeof message) return 0;
    if (message.kind == HF_ORDER_PASS) hf_passing_received(&guard->passing, message.value, hf_boot_time());
    if (message.kind == HF_ORDER_SEND) {
        guard->asked |= asks_to_end(message.value);
        guard->killing |= message.value == SIGKILL;
        deliver(guard, message.value, EVERYWHERE);
    }
    return 1;
}

static void read_signals(struct guard *guard) {
    struct signalfd_siginfo info;
    while (read(guard->signals, &info, sizeof info) == sizeof info) {
        if (info.ssi_signo < HF_SIGNAL_COUNT) guard->noticed[info.ssi_signo] = hf_boot_time();
    }
}

static void loop(struct guard *guard) {
    struct pollfd waits[3] = {{guard->control, POLLIN, 0}, {guard->signals, POLLIN, 0}, {guard->timer, POLLIN, 0}};
    for (;;) {
        arm(guard);
        if (poll(waits, 3, -1) < 0 && errno != EINTR) kill_all(guard, EVERYWHERE);
        read_signals(guard);
        uint64_t expirations;
        ssize_t ignored = waits[2].revents ? read(guard->timer, &expirations, sizeof expirations) : 0;
        (void)ignored;
        if (waits[0].revents && !obey(guard)) {
            // holdfast is gone and the lock with it: nobody is left to tell, only to kill.
            guard->alone = 1;
            guard->asked = 1;
            kill_all(guard, EVERYWHERE);
            waits[0].fd = -1;
        }
        check_deadline(guard);
        pass_signals(guard);
        reap(guard);
        report_stop(guard);
        if (guard->ended && end_leftovers(guard)) return;
        if (guard->alone && guard->refused != 0) return;
    }
}

_Noreturn void hf_guard_main(const struct hf_plan *plan, struct hf_shared *shared, int control) {
    struct guard guard = {
        .shared = shared,
        .table = hf_process_table(),
        .control = control,
        .holdfast = getppid(),
        .group = getpgrp(),
        .session = getsid(0),
        .joins_job = plan->joins_job,
    };
    // All signals are blocked here since before the fork. A group of its own: what is sent to holdfast's group does not
    // hit the guard.
    if (!plan->joins_job) setpgid(0, 0);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    // Whoever kills holdfast by its command line must not hit the guard as well: it is there for that moment.
    prctl(PR_SET_NAME, "hf-guard");
    hf_rename_process("hf-guard");
    sigset_t all;
    sigfillset(&all);
    guard.signals = signalfd(-1, &all, SFD_CLOEXEC | SFD_NONBLOCK);
    guard.timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    int problem = guard.signals < 0 || guard.timer < 0 ? errno : start(&guard, plan);
    if (problem == 0) {
        keep_only(&guard);
        tell(&guard, HF_CHILD_STARTED, guard.child);
        loop(&guard);
    }
    if (guard.witness > 0) {
        kill(guard.witness, SIGKILL);
        waitpid(guard.witness, NULL, 0);
    }
    if (problem != 0) {
        tell(&guard, HF_CHILD_EXEC_FAILED, problem);
    } else {
        tell(&guard, guard.last.kind, guard.last.value);
    }
    _exit(0);
}
