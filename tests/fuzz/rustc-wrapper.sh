#!/bin/bash
# `cargo xtask fuzz` compiles the crates of the workspace through this script. It adds libFuzzer's
# coverage counters to the crates that have parsers. RUSTFLAGS would compile all dependencies again.
coverage=(
    -Cpasses=sancov-module
    -Cllvm-args=-sanitizer-coverage-level=4
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters
    -Cllvm-args=-sanitizer-coverage-pc-table
    -Cllvm-args=-sanitizer-coverage-trace-compares
)
# Optimisation alone would turn the checks for overflows off.
optimised=(-Copt-level=1 -Cdebug-assertions=on -Coverflow-checks=on)
case "$CARGO_CRATE_NAME" in
    # These crates are too large to optimise in a short time.
    mainstay_api | mainstay_raft) exec "$@" "${coverage[@]}" ;;
    mainstay_bbolt | mainstay_snapshot | mainstay_transport | mainstay_values | mainstay_wal) exec "$@" "${coverage[@]}" "${optimised[@]}" ;;
    # libFuzzer wraps `memcmp` and finds the original with `dlsym`, which a static program lacks.
    mainstay_fuzz) exec "${@/+crt-static/-crt-static}" "${optimised[@]}" ;;
    *) exec "$@" ;;
esac
