#!/bin/sh
# files.sh STAGE PROGRAM FOLDER: writes all files of an image. The Dockerfiles and `cargo xtask image` run this.
set -eu
umask 022
install -D --mode=644 --target-directory="$3/etc" "$(dirname "$0")/passwd" "$(dirname "$0")/group"
# The CAs that sign the certificates of cloud storage.
install -D --mode=644 --target-directory="$3/etc/ssl/certs" /etc/ssl/certs/ca-certificates.crt
# Any user can write them, because OpenShift and `docker run --user` choose their own.
install --directory --mode=1777 "$3/tmp" "$3/data"
if [ "$1" = kubeadm ]; then
  install -D "$2" "$3/usr/local/bin/mainstay"
  ln --symbolic mainstay "$3/usr/local/bin/etcd"
  install --directory --mode=755 "$3/var/etcd" "$3/var/lib/etcd"
  if command -v go >/dev/null; then
    sh "$(dirname "$0")/etcd-tools.sh" "$2" "$3"
  else
    echo "warning: the image will lack etcdctl and etcdutl, because Go is not installed" >&2
  fi
else
  install -D "$2" "$3/usr/local/bin/$1"
fi
