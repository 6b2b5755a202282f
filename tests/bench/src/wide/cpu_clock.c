// Prints the CPU time of the process with the given id, in nanoseconds.

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

int main(int count, char **arguments) {
    clockid_t clock;
    struct timespec used;
    if (count != 2 || clock_getcpuclockid(atoi(arguments[1]), &clock) != 0 || clock_gettime(clock, &used) != 0) {
        fputs("expected the id of a running process\n", stderr);
        return 1;
    }
    printf("%lld\n", used.tv_sec * 1000000000LL + used.tv_nsec);
    return 0;
}
