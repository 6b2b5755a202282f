#!/bin/sh
# etcd-tools.sh PROGRAM FOLDER: adds etcd's own etcdctl and etcdutl to the files of an image, with the licences of all their modules.
# They are built for the architecture of PROGRAM, in the version that tests/peers/etcd/go.mod pins.
set -eu
root=$(realpath "$2")
tools="go.etcd.io/etcd/etcdctl/v3 go.etcd.io/etcd/etcdutl/v3"
# This byte of an ELF file names its machine.
case $(head --bytes=19 "$1" | tail --bytes=1 | od --address-radix=n --format=x1) in
  *b7) export GOARCH=arm64 ;;
  *) export GOARCH=amd64 ;;
esac
export CGO_ENABLED=0 GOOS=linux
cd "$(dirname "$0")/../../tests/peers/etcd"
for package in $tools; do
  go build -trimpath -buildvcs=false -gcflags=all=-dwarf=false -ldflags="-s -w" -o "$root/usr/local/bin/$(basename "${package%/v3}")" "$package"
done

# shellcheck disable=SC2086
modules=$(go list -deps -f '{{with .Module}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}' $tools)
printf '%s\n' "$modules" "stdlib@$(go env GOVERSION) $(go env GOROOT)" | sort --unique | while read -r module folder; do
  licences="$root/usr/share/licenses/$module"
  find "$folder/" -maxdepth 1 -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) \
    -exec install -D --mode=644 --target-directory="$licences" {} +
  if [ ! -d "$licences" ]; then
    echo "etcd-tools.sh: $folder has no licence" >&2
    exit 1
  fi
done
