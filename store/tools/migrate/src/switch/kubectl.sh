#!/bin/sh
# A stop command finds this before the real kubectl. It refuses a `scale` that would delete the volumes of etcd.
own=${0%/*}:
PATH=${PATH%%"$own"*}${PATH#*"$own"}

# Runs `get` in the place of `scale`.
when_scaled() {
    is_value=false
    for word; do
        shift
        if $is_value; then
            is_value=false
            continue
        fi
        case $word in
            scale) set -- "$@" get ;;
            --replicas | --current-replicas | --resource-version | --timeout) is_value=true ;;
            --replicas=* | --current-replicas=* | --resource-version=* | --timeout=* | --all) ;;
            *) set -- "$@" "$word" ;;
        esac
    done
    kubectl "$@" -o 'jsonpath={..whenScaled}' </dev/null
}

case " $* " in *" scale"*" --replicas"* | *" --replicas"*" scale "*)
    policy=$(when_scaled "$@") || exit
    case $policy in *Delete*)
        echo "this would delete the volumes of etcd, because its StatefulSet has whenScaled: Delete; set that to Retain" >&2
        exit 1
    esac
esac
exec kubectl "$@"
