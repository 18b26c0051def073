# shellcheck shell=sh
# SPDX-License-Identifier: Apache-2.0
# Starts three servers for the locks, on free ports and in the folder $work. Each function sets HOLDFAST_STORE, adds the
# processes to $servers, and names in $victim the one that will go silent.
: "${work:?}" "${servers?}"

free_ports() {
    python3 -c '
import socket, sys
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(int(sys.argv[1]))]
print(*(one.getsockname()[1] for one in sockets))' "$1"
}

# await COUNT TEXT: waits until that many logs have a text.
await() { until [ "$(grep -ls "$2" "$work"/*/log | wc -l)" -ge "$1" ]; do sleep 0.1; done; }

start_redlock() {
    hosts=''
    for port in $(free_ports 3); do
        mkdir "$work/$port"
        redis-server --bind 127.0.0.1 --port "$port" --dir "$work/$port" --appendonly yes --appendfsync always >"$work/$port/log" &
        servers="$servers $!" victim=$! hosts=$hosts,127.0.0.1:$port
    done
    await 3 'Ready to accept'
    # Servers that write each change to disk need no restart guard, which would grant nothing in their first minute.
    export HOLDFAST_STORE="redis://${hosts#,}?guard=off"
}

start_zookeeper() {
    # shellcheck disable=SC2046
    set -- $(free_ports 9)
    members="server.1=127.0.0.1:$1:$2 server.2=127.0.0.1:$3:$4 server.3=127.0.0.1:$5:$6" hosts=''
    shift 6
    for id in 1 2 3; do
        mkdir "$work/$id"
        echo "$id" >"$work/$id/myid"
        # shellcheck disable=SC2086
        printf '%s\n' tickTime=2000 initLimit=10 syncLimit=5 "dataDir=$work/$id" "clientPort=$1" clientPortAddress=127.0.0.1 \
            admin.enableServer=false $members >"$work/$id/zoo.cfg"
        java -XX:TieredStopAtLevel=1 -Xmx128m -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar \
            org.apache.zookeeper.server.quorum.QuorumPeerMain "$work/$id/zoo.cfg" >"$work/$id/log" 2>&1 &
        echo $! >"$work/$id/pid"
        servers="$servers $!" hosts=$hosts,127.0.0.1:$1
        shift
    done
    await 2 'following - broadcast'
    # A silent leader would hold the work up for 10 s, until the others have replaced it.
    follower=$(grep -l 'following - broadcast' "$work"/*/log | head -n 1)
    # shellcheck disable=SC2034
    victim=$(cat "${follower%log}pid")
    export HOLDFAST_STORE="zookeeper://${hosts#,}/inventory?tick=2s"
}
