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
else
  install -D "$2" "$3/usr/local/bin/$1"
fi
