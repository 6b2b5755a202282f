// Replaces the function of the C library from which Rust takes the keys of its hasher. These keys decide the order of
// hash maps, the choices of `tokio::select!`, and the random numbers of `store/member/raft`.

#include <string.h>
#include <sys/types.h>

ssize_t getrandom(void *buffer, size_t length, unsigned int flags) {
    (void)flags;
    memset(buffer, 0x5a, length);
    return (ssize_t)length;
}
