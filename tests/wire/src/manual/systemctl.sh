# Stands in for systemd on a machine of machines.rs. A machine runs one unit at a time: etcd or mainstay.
systemctl() {
    local unit=${*: -1}
    if [[ $1 =~ stop|disable|restart && -e $MACHINE/pid ]]; then
        if is_active; then kill "$(<"$MACHINE/pid")"; fi
        wait_for_exit
        rm "$MACHINE/pid"
    fi
    [[ $1 =~ start|enable ]] || return 0
    if [[ $unit == etcd ]]; then
        set -- etcd --name "$NAME" --data-dir "$DATA_DIR" --initial-cluster "$CLUSTER" \
            --listen-client-urls "$CLIENT_URL" --advertise-client-urls "$CLIENT_URL" \
            --listen-peer-urls "$PEER_URL" --initial-advertise-peer-urls "$PEER_URL"
    else
        set -- "$PROGRAM" --config-file "$CONFIG_DIR/mainstay.yaml"
    fi
    "$@" >>"$MACHINE/log" 2>&1 &
    echo $! >"$MACHINE/pid"
}

# The process is not our child, and nobody may collect its exit status.
is_active() {
    grep -qsE '^State:\s+[^Z[:space:]]' /proc/"$(<"$MACHINE/pid")"/task/*/status
}

wait_for_exit() {
    while is_active; do sleep 0.05; done
}
