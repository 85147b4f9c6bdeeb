# shellcheck shell=bash
# What the tests under qemu-user share. It enters an empty folder, which is removed at the end.

work=$(mktemp -d)
cd "$work" || exit
trap './sealane-dev stop >/dev/null 2>&1 || true; rm -r "$work"' EXIT

fail() {
    echo "FAILED: $*" >&2
    tail -n 20 .run/log/* >&2 || true
    exit 1
}

# emulate COMMAND PROGRAM...: puts a script here for each program, which runs it with that command. The script has
# the program's name, without the ending `.real`.
emulate() {
    local program script
    for program in "${@:2}"; do
        script=$(basename "$program" .real)
        printf '#!/bin/bash\nexec %s %q "$@"\n' "$1" "$program" >"$script"
        chmod +x "$script"
    done
}

# appears TEXT PATH: waits up to a minute until a file has that text.
appears() {
    SECONDS=0
    until grep -rqs "$1" "$2"; do
        [ $SECONDS -lt 60 ] || return 1
        sleep 0.2
    done
}

# deliver CPU: runs a cluster of the programs in this folder.
deliver() {
    ./sealane-dev run --detach --name-server 127.0.0.1:1 >/dev/null || fail "no cluster starts on $1"
    ./sealane-dev send || fail "no message is accepted on $1"
    appears '^Subject: hello' .run/sink/messages || fail "no message arrives on $1"
    # The nodes flush their tables when they stop, and verify the checksums when they start.
    ./sealane-dev stop control-plane-1
    rm .run/log/control-plane-1.log
    # This also succeeds if the node is not ready within five seconds.
    ./sealane-dev start control-plane-1 || fail "a node does not start again on $1"
    appears 'ready=true' .run/log/control-plane-1.log || fail "a node does not open its volume again on $1"
    ./sealane-dev stop
    echo "$1: a cluster delivers mail, and a node opens its volume again"
}
