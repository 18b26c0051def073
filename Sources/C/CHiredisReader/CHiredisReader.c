// SPDX-License-Identifier: Apache-2.0

#include "CHiredisReader.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <hiredis/hiredis.h>
#include <hiredis/read.h>

struct holdfast_reader {
    redisReader *reader;
    holdfast_reader_callbacks callbacks;
    void *context;
    size_t line_limit;
    size_t string_limit;
    int has_seen_resp3;
};

// An object function that returns NULL ends the parsing with "out of memory". The objects themselves are the callbacks'.
static char object;

static holdfast_reader *owner(const redisReadTask *task) { return task->privdata; }

// hiredis 1 also parses RESP3, which is never asked for. A push message of RESP3 must not pass for the reply to a command.
static void *refuse(const redisReadTask *task) {
    owner(task)->has_seen_resp3 = 1;
    return NULL;
}

static void *create_string(const redisReadTask *task, char *bytes, size_t length) {
    holdfast_reader *self = owner(task);
    holdfast_reader_kind kind;
    switch (task->type) {
    case REDIS_REPLY_STRING: kind = HOLDFAST_READER_STRING; break;
    case REDIS_REPLY_STATUS: kind = HOLDFAST_READER_STATUS; break;
    case REDIS_REPLY_ERROR: kind = HOLDFAST_READER_ERROR; break;
    default: return refuse(task);
    }
    self->callbacks.on_string(self->context, kind, bytes, length);
    return &object;
}

#if HIREDIS_MAJOR >= 1
static void *create_array(const redisReadTask *task, size_t count) {
#else
static void *create_array(const redisReadTask *task, int count) {
#endif
    if (task->type != REDIS_REPLY_ARRAY) return refuse(task);
    holdfast_reader *self = owner(task);
    self->callbacks.on_array(self->context, (long long)count);
    return &object;
}

static void *create_integer(const redisReadTask *task, long long value) {
    holdfast_reader *self = owner(task);
    self->callbacks.on_integer(self->context, value);
    return &object;
}

static void *create_nil(const redisReadTask *task) {
    holdfast_reader *self = owner(task);
    self->callbacks.on_null(self->context);
    return &object;
}

static void free_object(void *unused) { (void)unused; }

#if HIREDIS_MAJOR >= 1
static void *create_double(const redisReadTask *task, double value, char *bytes, size_t length) {
    (void)value;
    (void)bytes;
    (void)length;
    return refuse(task);
}

static void *create_bool(const redisReadTask *task, int value) {
    (void)value;
    return refuse(task);
}
#endif

static redisReplyObjectFunctions functions = {
    .createString = create_string,
    .createArray = create_array,
    .createInteger = create_integer,
#if HIREDIS_MAJOR >= 1
    .createDouble = create_double,
    .createBool = create_bool,
#endif
    .createNil = create_nil,
    .freeObject = free_object,
};

holdfast_reader *holdfast_reader_create(
    holdfast_reader_callbacks callbacks, void *context, size_t line_limit, size_t string_limit) {
    holdfast_reader *self = calloc(1, sizeof *self);
    if (self == NULL) return NULL;
    self->reader = redisReaderCreateWithFunctions(&functions);
    if (self->reader == NULL) {
        free(self);
        return NULL;
    }
    self->reader->privdata = self;
    self->callbacks = callbacks;
    self->context = context;
    self->line_limit = line_limit;
    self->string_limit = string_limit;
    return self;
}

void holdfast_reader_free(holdfast_reader *self) {
    if (self == NULL) return;
    redisReaderFree(self->reader);
    free(self);
}

static holdfast_reader_result failure(const holdfast_reader *self) {
    if (self->has_seen_resp3) return HOLDFAST_READER_PROTOCOL;
    return self->reader->err == REDIS_ERR_OOM ? HOLDFAST_READER_MEMORY : HOLDFAST_READER_PROTOCOL;
}

holdfast_reader_result holdfast_reader_feed(holdfast_reader *self, const char *bytes, size_t length) {
    return redisReaderFeed(self->reader, bytes, length) == REDIS_OK ? HOLDFAST_READER_MORE : failure(self);
}

// hiredis has no limits of its own: it looks for the end of a line again with each feed (quadratic), and buffers a
// string of any length. Called when no complete item is buffered, so that what is buffered is one unfinished item.
static holdfast_reader_result check_limits(const holdfast_reader *self) {
    const redisReader *reader = self->reader;
    size_t buffered = reader->len - reader->pos;
    if (buffered == 0) return HOLDFAST_READER_MORE;
    const char *start = reader->buf + reader->pos;
    const char *end = memchr(start, '\n', buffered < 64 ? buffered : 64);
    if (end == NULL) return buffered > self->line_limit ? HOLDFAST_READER_LIMIT : HOLDFAST_READER_MORE;
    // A whole first line that did not complete the item: it is the length of a string. Anything else is a line with a
    // stray line feed in it, which must not count as the end.
    size_t announced = 0;
    const char *digit = start;
    for (; digit < end && *digit >= '0' && *digit <= '9'; digit++) {
        announced = announced > SIZE_MAX / 10 - 10 ? SIZE_MAX : announced * 10 + (size_t)(*digit - '0');
    }
    if (digit == start || digit + 1 != end || *digit != '\r') {
        return buffered > self->line_limit ? HOLDFAST_READER_LIMIT : HOLDFAST_READER_MORE;
    }
    if (announced > self->string_limit || buffered > self->string_limit + 128) return HOLDFAST_READER_LIMIT;
    return HOLDFAST_READER_MORE;
}

holdfast_reader_result holdfast_reader_next(holdfast_reader *self) {
    void *reply = NULL;
    if (redisReaderGetReply(self->reader, &reply) != REDIS_OK) return failure(self);
    return reply != NULL ? HOLDFAST_READER_REPLY : check_limits(self);
}

#define HOLDFAST_TEXT_OF(number) #number
#define HOLDFAST_TEXT(number) HOLDFAST_TEXT_OF(number)

const char *holdfast_reader_version(void) {
    return HOLDFAST_TEXT(HIREDIS_MAJOR) "." HOLDFAST_TEXT(HIREDIS_MINOR) "." HOLDFAST_TEXT(HIREDIS_PATCH);
}
