// SPDX-License-Identifier: Apache-2.0
// What PreloadedLibrary.swift puts in front of the C library: a name server for one name, and a slow disk.
// Both are controlled by files in the directory that HOLDFAST_PRELOAD names.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static FILE *open_control(const char *name) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("HOLDFAST_PRELOAD"), name);
    return fopen(path, "re");
}

// The file "addresses" has an address and a port of the name in each line.
int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **list) {
    __typeof__(getaddrinfo) *next = dlsym(RTLD_NEXT, "getaddrinfo");
    FILE *lines = host && strcmp(host, "store.test") == 0 ? open_control("addresses") : NULL;
    if (!lines) return next(host, service, hints, list);

    const struct addrinfo stream = {.ai_socktype = SOCK_STREAM};
    char number[46], port[6];
    *list = NULL;
    while (fscanf(lines, "%45s %5s", number, port) == 2) {
        struct addrinfo *address;
        if (next(number, port, &stream, &address) != 0) continue;
        address->ai_next = *list;
        *list = address;
    }
    fclose(lines);
    return *list ? 0 : EAI_NONAME;
}

// A flush takes the milliseconds in the file "flush", and no time without it.
int fdatasync(int descriptor) {
    (void)descriptor;
    FILE *flush = open_control("flush");
    if (!flush) return 0;
    unsigned milliseconds;
    if (fscanf(flush, "%u", &milliseconds) == 1) usleep(milliseconds * 1000);
    return fclose(flush);
}
