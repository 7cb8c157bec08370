#!/bin/sh
# Prints the value for GOTOOLCHAIN with which the go command can build this module. That is the current
# value, unless the installed Go is too old and may not switch by itself. Then it is the toolchain that
# go.mod names, which the go command downloads once.
root=${0%/*}/..

case $(cd "$root" && ${GO:-go} list -m 2>&1) in
*"requires go >="*) ;;
*)
  echo "${GOTOOLCHAIN:-}"
  exit
  ;;
esac

while read -r directive value; do
  if [ "$directive" = toolchain ]; then
    echo "The installed Go is older than go.mod requires; using GOTOOLCHAIN=$value." >&2
    echo "$value"
  fi
done <"$root/go.mod"
