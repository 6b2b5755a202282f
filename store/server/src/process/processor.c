// Ends the program with a sentence instead of SIGILL, if the processor lacks instructions that `.cargo/config.toml` allows.
//
// This is C, because the check must run before `main` and before the constructors of RocksDB. Rust needs unsafe code for that.

#include <stdio.h>
#include <unistd.h>

#if defined(__x86_64__)
#pragma GCC target("arch=x86-64")
#define NEEDED "the instructions of x86-64-v2, such as SSE4.2"

static int is_supported(void) {
    __builtin_cpu_init();
    return __builtin_cpu_supports("ssse3") && __builtin_cpu_supports("sse4.1") && __builtin_cpu_supports("sse4.2") &&
           __builtin_cpu_supports("popcnt");
}
#else
#include <sys/auxv.h>
#define NEEDED "the CRC32 instructions of ARMv8"

static int is_supported(void) { return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0; }
#endif

__attribute__((constructor(101))) static void check_processor(void) {
    if (!is_supported()) {
        fputs("mainstay: this processor lacks " NEEDED ". In a virtual machine, choose the CPU type `host` or a newer model; "
              "see docs/install.md\n",
              stderr);
        _exit(1);
    }
}
