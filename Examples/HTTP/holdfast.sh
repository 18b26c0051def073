# shellcheck shell=sh disable=SC2030,SC2031 # all functions run in the subshell of with_lock
# SPDX-License-Identifier: Apache-2.0
# Locks of a Holdfast server for shell scripts. Copy this file into your project; it needs curl.
#
#     . ./holdfast.sh
#     with_lock nightly ./report.sh --all
#
# with_lock NAME COMMAND…: waits for the lock, runs the command, and releases the lock. The command has the fencing token in
# $HOLDFAST_FENCING_TOKEN. When the lock is lost, or cannot be renewed for 80 % of its lease, the command and its child processes
# get TERM, and KILL after another 10 %. The exit code is that of the command, or
#     64  no command, or $HOLDFAST_WAIT is not a whole number
#     69  the server does not answer, or refuses the request
#     75  the lock did not become free in time
#     76  the lock was lost
#
# $HOLDFAST_URL is the address of the server, by default http://127.0.0.1:8600, and $HOLDFAST_TOKEN your token.
# $HOLDFAST_WAIT is how many seconds to wait for the lock, by default without a limit, and $HOLDFAST_LEASE after how many
# seconds the lock ends if this machine dies, by default 30. Without /proc/uptime, as on macOS, it must be at least 5.

with_lock() (
    lock_options=$- lock_separators=${IFS-}
    set +aef
    unset IFS
    # shellcheck disable=SC3047 # only in bash
    [ -z "${BASH_VERSION:-}" ] || trap - ERR
    case $#:${HOLDFAST_WAIT:-0} in
        [01]:* | *:*[!0-9]* | *:0?*) echo "usage: [HOLDFAST_WAIT=WHOLE_SECONDS] with_lock NAME COMMAND…" >&2 && exit 64 ;;
    esac
    lock_name=$(printf %s "$1" | sed 's/[\\"]/\\&/g') # as JSON
    lock_lease=${HOLDFAST_LEASE:-30} lock_id=$(holdfast_id) lock_mark=HOLDFAST_JOB_$(holdfast_id) lock_signal=''
    case $lock_lease in *[!0-9.]*) lock_lease=\"$lock_lease\" ;; esac # such as 1m
    lock_shell=$(exec sh -c 'echo "$PPID"') # this subshell
    shift
    { true 8<&0; } 2>/dev/null || exec </dev/null
    trap 'holdfast_release; exit 143' HUP INT QUIT TERM
    holdfast_acquire || exit
    holdfast_member fencing_token
    trap - HUP INT QUIT TERM # a new process would inherit the trap, and could miss a signal
    exec 8<&0                # a command in the background has no input otherwise
    (
        export HOLDFAST_FENCING_TOKEN="$lock_value" "$lock_mark=1"
        # A function runs with the settings of the caller.
        [ -z "$lock_separators" ] || IFS=$lock_separators
        for lock_option in a e f; do case $lock_options in *$lock_option*) set "-$lock_option" ;; esac; done
        # A program replaces this shell, so that TERM does not end the wait for it.
        case $(command -v -- "$1") in */*) exec "$@" ;; *) "$@" ;; esac
    ) <&8 8<&- &
    lock_command=$!
    holdfast_renew 8<&- >/dev/null 2>&1 &
    lock_renewals=$!
    trap 'lock_signal=yes' HUP INT QUIT TERM
    wait "$lock_command"
    lock_result=$?
    if [ -n "$lock_signal" ]; then
        trap '' HUP INT QUIT TERM
        holdfast_terminate
        # The lock is renewed meanwhile. In bash, a second `wait` can miss the end of the command.
        while kill -0 "$lock_command" 2>/dev/null; do sleep 0.05; done
        lock_result=143
        holdfast_kill
    fi
    kill -ALRM "$lock_renewals" 2>/dev/null
    wait "$lock_renewals" 2>/dev/null
    if [ $? = 76 ] || ! holdfast_release; then
        echo "with_lock: the lock was lost" >&2
        exit 76
    fi
    exit "$lock_result"
)

# Waits for the lock. Each call is short, because the shell handles signals between two of them. Times are in milliseconds.
holdfast_acquire() {
    holdfast_now
    lock_answered=$lock_now
    lock_deadline=$((lock_now + ${HOLDFAST_WAIT:-999999999} * 1000))
    while :; do
        holdfast_now
        lock_sent=$lock_now
        lock_wait=$(((lock_deadline - lock_sent + 500) / 1000))
        [ "$lock_wait" -le 10 ] || lock_wait=10
        [ "$lock_wait" -ge 0 ] || lock_wait=0
        holdfast_call locks/acquire $((lock_wait + 5)) \
            "{\"name\":\"$lock_name\",\"request\":\"$lock_id\",\"lease\":$lock_lease,\"wait\":$lock_wait}"
        holdfast_now
        holdfast_member code
        case $lock_status$lock_value in
            202 | 409busy)
                lock_answered=$lock_now
                if [ $((lock_now + 500)) -ge "$lock_deadline" ]; then
                    echo "with_lock: the lock is not free" >&2
                    [ "$lock_status" = 409 ] || holdfast_release # leaves the queue
                    return 75
                fi
                ;;
            410*) lock_id=$(holdfast_id) ;; # the lock came and ended while no answer arrived
            200 | 000* | 429* | 5*)
                # A lock that arrives too late is requested again, which restarts its lease.
                [ "$lock_status" = 200 ] && holdfast_extend && [ "$lock_renew" -gt "$lock_now" ] && return
                if [ $((lock_now - lock_answered)) -ge 30000 ]; then
                    echo "with_lock: the server does not answer in time (status $lock_status)" >&2
                    return 69
                fi
                [ "$lock_status" = 200 ] || sleep 1
                ;;
            *)
                holdfast_member detail
                echo "with_lock: status $lock_status: $lock_value" >&2
                return 69
                ;;
        esac
    done
}

# Renews the lock until the signal ALRM. If the lock is lost, it stops the command and returns 76.
holdfast_renew() {
    lock_pause=''
    trap '' HUP INT QUIT TERM USR1 USR2 # they may reach all processes of the job, whose command needs the lock to its end
    trap 'kill -KILL $lock_pause; exit 0' ALRM
    while :; do
        if holdfast_seconds_until "$lock_renew"; then
            sleep "$lock_seconds" &
            lock_pause=$!
            wait "$lock_pause"
            lock_pause=''
        fi
        kill -0 "$lock_command" || kill -0 "$lock_shell" || exit 0 # with_lock was killed, and its command has ended
        holdfast_now
        lock_sent=$lock_now
        holdfast_seconds_until $((lock_sent + lock_every)) || break
        holdfast_call holds/renew "$lock_seconds" \
            "{\"lease\":$lock_lease,\"holds\":[{\"name\":\"$lock_name\",\"request\":\"$lock_id\"}]}"
        holdfast_now
        case $lock_status in
            200) holdfast_extend ;;
            410) break ;;
            *) lock_renew=$((lock_now + lock_every / 10)) ;;
        esac
    done
    trap '' ALRM
    holdfast_terminate
    holdfast_kill
    return 76
}

# Fails if the lock was lost before. Without an answer, the lock ends with its lease.
holdfast_release() {
    for lock_attempt in 1 2 3; do
        holdfast_call holds/release 5 "{\"holds\":[{\"name\":\"$lock_name\",\"request\":\"$lock_id\"}]}"
        case $lock_status$lock_attempt in
            4101) return 1 ;;
            200? | 410?) return 0 ;; # 410 can mean that the first call has released the lock, and its answer was lost
        esac
        sleep 1
    done
}

# Sends TERM to the command and its child processes.
holdfast_terminate() {
    lock_processes=$(holdfast_tree "$lock_command" | tr " " "\n" | sort -nu)
    for lock_process in $lock_processes; do kill "$lock_process" 2>/dev/null; done
}

# Gives those processes a tenth of the lease to end, and kills the rest.
holdfast_kill() {
    holdfast_now
    lock_end=$((lock_now + lock_grace - lock_resolution))
    for lock_process in $lock_processes; do
        while kill -0 "$lock_process" 2>/dev/null && [ "$lock_now" -lt "$lock_end" ]; do
            sleep 0.02
            holdfast_now
        done
    done
    for lock_process in $(holdfast_tree "$lock_processes"); do kill -KILL "$lock_process" 2>/dev/null; done
}

# Prints processes and all that they have started. Those whose parents have ended are known by a variable.
holdfast_tree() {
    set -- "$1 $(grep -ls "$lock_mark" /proc/[0-9]*/environ | cut -d / -f 3)"
    echo "$1"
    { ps -A -o pid= -o ppid= || cat /proc/[0-9]*/stat | sed 's/ (.*) . / /'; } 2>/dev/null | ROOTS=$1 awk '
        function descend(processes, list, n) {
            for (n = split(processes, list); n > 0; n--) if (list[n] in children) { print children[list[n]]; descend(children[list[n]]) }
        }
        { children[$2] = children[$2] " " $1 }
        END { descend(ENVIRON["ROOTS"]) }'
}

# Counts from when the request was sent, because the answer may have taken long.
holdfast_extend() {
    holdfast_milliseconds waited_s # not in the answers to renewals
    lock_start=$((lock_sent + lock_value))
    holdfast_milliseconds expires_in_s
    lock_until=$((lock_start + lock_value * 8 / 10 - lock_resolution)) lock_grace=$((lock_value / 10))
    holdfast_milliseconds renew_every_s
    lock_every=$lock_value lock_renew=$((lock_start + lock_value))
}

# The time until a moment, or until the work must stop if that is earlier, in $lock_seconds. Fails if there is none.
holdfast_seconds_until() {
    holdfast_now
    lock_seconds=$((($1 < lock_until ? $1 : lock_until) - lock_now))
    [ "$lock_seconds" -gt 0 ] || return
    lock_value=$((lock_seconds % 1000 + 1000))
    lock_seconds=$((lock_seconds / 1000)).${lock_value#1}
}

# The time in $lock_now, and by how much it can be behind in $lock_resolution.
holdfast_now() {
    if { read -r lock_now _ </proc/uptime; } 2>/dev/null; then
        lock_now=$((${lock_now%.*} * 1000 + 1${lock_now#*.}0 - 1000)) lock_resolution=10
    else
        lock_now=$(date +%s)000 lock_resolution=1000
    fi
}

# holdfast_call PATH SECONDS BODY. The secrets go through a pipe, because `ps` shows arguments.
holdfast_call() {
    lock_url=${HOLDFAST_URL:-http://127.0.0.1:8600}
    lock_answer=$(
        {
            [ -z "${HOLDFAST_TOKEN:-}" ] || printf 'header = "Authorization: Bearer %s"\n' "$HOLDFAST_TOKEN"
            printf 'data = "%s"\n' "$(printf %s "$3" | sed 's/[\\"]/\\&/g')"
        } | curl -s -m "$2" -H 'Content-Type: application/json' -w ' %{http_code}' -K - "${lock_url%/}/v1/$1"
    ) || lock_answer=000 # a part of an answer is none
    lock_status=${lock_answer##* }
}

# The value of a text or a number in the answer, in $lock_value.
holdfast_member() {
    case $lock_answer in
        *\"$1\":\"*) lock_value=${lock_answer#*\""$1"\":\"} && lock_value=${lock_value%%\"[,\}]*} ;;
        *\"$1\":*) lock_value=${lock_answer#*\""$1"\":} && lock_value=${lock_value%%[,\}]*} ;;
        *) lock_value='' ;;
    esac
}

# The same for seconds, which have three decimal places.
holdfast_milliseconds() {
    holdfast_member "$1"
    lock_value=${lock_value:-0.000}
    lock_value=$((${lock_value%.*} * 1000 + 1${lock_value#*.} - 1000))
}

holdfast_id() { od -An -N16 -tx1 /dev/urandom | tr -d ' \n'; }
