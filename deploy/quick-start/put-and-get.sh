#!/usr/bin/env bash
# Waits for a MainstayCluster in the current namespace, writes a key and reads it again. Needs kubectl and curl.
set -euo pipefail
if [ $# != 3 ]; then
    echo "usage: $0 CLUSTER KEY VALUE" >&2
    exit 2
fi
cluster=$1 key=$2 value=$3

kubectl wait "mainstaycluster/$cluster" --for=condition=Ready --timeout=10m

folder=$(mktemp -d)
forward=
trap '[ -z "$forward" ] || kill "$forward" 2>/dev/null; rm -r "$folder"' EXIT

# Members accept only clients with a certificate. The operator has written one into a Secret.
for file in ca.crt tls.crt tls.key; do
    kubectl get secret "$cluster-client-tls" --output "go-template={{index .data \"$file\" | base64decode}}" >"$folder/$file"
done

# kubectl chooses a free port and prints "Forwarding from 127.0.0.1:PORT -> 2379".
: >"$folder/forward"
kubectl port-forward --address 127.0.0.1 "service/$cluster-client" :2379 >"$folder/forward" &
forward=$!
until port=$(sed -n 's/^Forwarding from 127.0.0.1:\([0-9]*\) .*/\1/p' "$folder/forward") && [ -n "$port" ]; do
    kill -0 "$forward" 2>/dev/null || exit 1
    sleep 0.2
done

# In etcd's JSON API, keys and values are in base64.
encode() { printf %s "$1" | base64 | tr -d '\n'; }
call() {
    curl --silent --show-error --fail --noproxy 127.0.0.1 --cacert "$folder/ca.crt" --cert "$folder/tls.crt" --key "$folder/tls.key" \
        --data "$2" "https://127.0.0.1:$port/v3/kv/$1"
}
call put "{\"key\": \"$(encode "$key")\", \"value\": \"$(encode "$value")\"}" >/dev/null
found=$(call range "{\"key\": \"$(encode "$key")\"}" | sed -n 's/.*"value": *"\([^"]*\)".*/\1/p' | base64 --decode)
printf '%s = %s\n' "$key" "$found"
