// SPDX-License-Identifier: Apache-2.0
//
// What /proc says about processes. Called by the guard, too: system calls and plain functions only.
#define _GNU_SOURCE
#include "internal.h"
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { table_capacity = 65536 };

/// An entry as the system call getdents64 writes it. musl declares no such type.
struct directory_entry {
    uint64_t d_ino;
    int64_t d_off;
    unsigned short d_reclen;
    unsigned char d_type;
    char d_name[];
};

struct hf_process *hf_process_table(void) {
    void *table = mmap(NULL, table_capacity * sizeof(struct hf_process), PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return table == MAP_FAILED ? NULL : table;
}

void hf_free_process_table(struct hf_process *table) {
    if (table != NULL) munmap(table, table_capacity * sizeof(struct hf_process));
}

ssize_t hf_read_proc(pid_t pid, const char *name, char *text, size_t size) {
    char path[64] = "/proc/", digits[12];
    int count = 0;
    for (pid_t rest = pid; rest > 0; rest /= 10) digits[count++] = (char)('0' + rest % 10);
    char *end = path + strlen(path);
    while (count > 0) *end++ = digits[--count];
    *end++ = '/';
    strncpy(end, name, sizeof path - 1 - (size_t)(end - path));
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return -1;
    ssize_t length = read(file, text, size - 1);
    close(file);
    if (length >= 0) text[length] = 0;
    return length;
}

/// Reads a process' parent, group and session, and returns its state, such as 'T' for stopped; 0 when there is none.
static char read_process(pid_t pid, struct hf_process *process) {
    char text[512];
    if (hf_read_proc(pid, "stat", text, sizeof text) <= 0) return 0;
    // The name before it may contain anything.
    char *rest = strrchr(text, ')');
    if (rest == NULL || rest[1] == 0) return 0;
    char state = rest[2];
    rest += 3;
    process->pid = pid;
    process->parent = (pid_t)strtol(rest, &rest, 10);
    process->group = (pid_t)strtol(rest, &rest, 10);
    process->session = (pid_t)strtol(rest, &rest, 10);
    return state;
}

int hf_is_stopped(pid_t pid) {
    struct hf_process process;
    return read_process(pid, &process) == 'T';
}

int hf_is_job(void) {
    struct hf_process process = {.parent = getppid()};
    while (process.parent > 0 && getpgid(process.parent) == getpgrp()) {
        if (read_process(process.parent, &process) == 0) return 0;
    }
    return process.parent > 0 && getsid(process.parent) == getsid(0);
}

uint64_t hf_pending_signals(pid_t pid) {
    char text[4096];
    if (hf_read_proc(pid, "status", text, sizeof text) <= 0) return 0;
    const char *line = strstr(text, "\nShdPnd:");
    return line == NULL ? 0 : strtoull(line + 8, NULL, 16);
}

int hf_read_below(struct hf_process *table, pid_t root, pid_t session, pid_t leader) {
    if (table == NULL) return 0;
    int folder = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) return 0;
    int count = 0;
    _Alignas(struct directory_entry) char entries[4096];
    ssize_t length;
    while ((length = syscall(SYS_getdents64, folder, entries, sizeof entries)) > 0) {
        for (ssize_t at = 0; at < length;) {
            const struct directory_entry *entry = (const struct directory_entry *)(entries + at);
            at += entry->d_reclen;
            pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);
            if (pid <= 0 || count == table_capacity) continue;
            char state = read_process(pid, &table[count]);
            if (state != 0 && state != 'Z' && state != 'X') count++;
        }
    }
    close(folder);
    return hf_select_below(table, count, root, session, leader);
}
