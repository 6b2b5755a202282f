#!/bin/sh
# The cargo of the pages. It compiles nothing: it runs the programs that were built for this test run.
built="$HOME/../built"
case "$1 $2" in
"xtask up" | "xtask demo")
    shift
    MAINSTAY_BIN="$built/mainstay" MAINSTAY_PROGRAMS="$built" exec "$built/xtask" "$@"
    ;;
"xtask check" | "xtask test")
    # These tasks run this test, so only their arguments are checked.
    shift
    exec "$built/xtask" "$@" --help
    ;;
"run ")
    exec "$built/crate"
    ;;
*)
    echo "the test of the manual cannot run: cargo $*" >&2
    exit 1
    ;;
esac
