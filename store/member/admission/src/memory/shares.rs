//! Every share of the memory limit, with its reason. The table in `docs/internals/memory.md` is generated from this file.

#[cfg(test)]
mod page;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// RocksDB has up to this many write buffers.
pub const WRITE_BUFFERS: usize = 4;
/// A write buffer shrinks to this while memory is short.
pub const WRITE_BUFFER_BYTES_MIN: usize = MIB;
/// Entries wait on their way from the leader, in raft, and before apply.
pub const LOG_QUEUES: usize = 3;
/// The page cache has the blocks too, so a miss usually costs only their decompression.
const BLOCK_CACHE_BYTES: usize = 8 * MIB;

/// A fraction of the limit, within bounds in bytes.
#[derive(Clone, Copy)]
struct Rule {
    numerator: usize,
    denominator: usize,
    least: usize,
    most: usize,
}

const fn part(numerator: usize, denominator: usize) -> Rule {
    Rule {
        numerator,
        denominator,
        least: 0,
        most: usize::MAX,
    }
}

impl Rule {
    const fn at_least(self, least: usize) -> Rule {
        Rule { least, ..self }
    }

    const fn at_most(self, most: usize) -> Rule {
        Rule { most, ..self }
    }

    #[inline]
    fn of(self, limit: usize) -> usize {
        (limit / self.denominator * self.numerator).clamp(self.least, self.most)
    }
}

/// The shares of one limit, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Shares {
    limit: usize,
}

macro_rules! shares {
    ($(#[doc = $reason:literal] $name:ident = $rule:expr;)*) => {
        impl Shares {
            $(
                #[doc = $reason]
                #[inline]
                pub fn $name(self) -> usize {
                    const { $rule }.of(self.limit)
                }
            )*
        }

        #[cfg(test)]
        const ROWS: &[(&str, Rule, &str)] = &[$((stringify!($name), $rule, $reason),)*];
    };
}

shares! {
    /// The kernel, the program, and errors of estimates.
    margin = part(1, 10);
    /// Memory that a burst takes before it is measured.
    burst = part(1, 8).at_most(32 * MIB);
    /// Each write buffer of RocksDB.
    write_buffer = part(1, 32).at_least(2 * MIB);
    /// RocksDB's open files, as assumed for the index's limit.
    tables = part(1, 128);
    /// Each queue of log entries. A slow disk writes it within an election timeout.
    log_queue = part(1, 64).at_least(2 * MIB).at_most(16 * MIB);
    /// The index and all clients together.
    resident_max = part(9, 16);
    /// The index, unless the other parts need more.
    index = part(1, 2);
    /// Older versions in the index, if keys and clients leave enough.
    versions = part(1, 8);
    /// The same if they leave nothing. It comes from the margin.
    versions_min = part(1, 64);
    /// What the index leaves to clients.
    clients_min = part(1, 16);
    /// Always kept for waiting calls, and again for the backlog.
    reserve = part(1, 64);
    /// What streams may send in an interval while the backlog is full.
    trickle = part(1, 256);
    /// Transit without a queue, so that a large waiter stops nobody.
    lane = part(1, 16);
    /// The least transit with a queue.
    queue_min = part(1, 16);
    /// The largest grant.
    grant_max = part(2, 3);
    /// The largest grant of an additional store.
    store_grant_max = part(1, 8);
    /// All caches never shrink below this.
    caches_min = part(1, 32);
    /// Cached records and blocks.
    store_cache = part(1, 8).at_least(8 * MIB);
    /// The same without a limit, beside other programs.
    store_cache_unlimited = part(1, 16).at_least(64 * MIB);
    /// The most for `--cache-bytes`.
    store_cache_max = part(1, 2);
    /// Cached recent events.
    recent_events = part(1, 32);
    /// Cached older events.
    older_events = part(1, 16);
    /// One large revision among the recent events.
    long_revision = part(1, 64);
    /// Each of these two caches, for all additional stores.
    store_events = part(1, 12);
    /// Long requests of one store in progress.
    uploads = part(1, 16);
    /// A response that needs no grant.
    free_response = part(1, 6144).at_least(32 * KIB).at_most(256 * KIB);
    /// Growth of a response after its write, from the margin.
    late_response = part(1, 24);
    /// The conversion of one JSON line.
    json_line = part(1, 3);
    /// Unread responses of a store, before its clients must read.
    unread = part(1, 8).at_most(256 * MIB);
    /// Unauthenticated clients, from `burst`.
    unauthenticated = part(1, 16).at_most(32 * MIB);
    /// The receive window of an HTTP/2 stream.
    stream_window = part(1, 4096).at_least(64 * KIB).at_most(2 * MIB);
    /// The receive window of a connection.
    connection_window = part(1, 1).at_most(1024 * MIB);
    /// The streams of one connection.
    connection_streams = part(1, 6);
    /// With more, a store can have the state `MANY-STREAMS`.
    many_streams = part(1, 64);
    /// A larger delete gets its own commit.
    long_delete = part(1, 8);
    /// A larger index is freed before a snapshot is installed.
    second_index = part(1, 8);
    /// With more in use, the allocator returns its free pages.
    trim_heap = part(1, 2);
}

impl Shares {
    pub fn of(limit: usize) -> Shares {
        Shares { limit }
    }

    pub fn transit_min(self) -> usize {
        self.lane() + self.queue_min()
    }

    /// The part of a cache of the store that holds RocksDB's blocks. Records get the rest.
    pub fn block_cache(cache: usize) -> usize {
        const LEAST: Rule = part(1, 256);
        const MOST: Rule = part(1, 4);
        BLOCK_CACHE_BYTES.clamp(LEAST.of(cache), MOST.of(cache))
    }

    /// The memory for older versions. They stay within what the keys leave of the index's limit, and take half of what keys
    /// and clients leave of their share.
    pub fn versions_within(self, beside_keys: usize, beside_clients: usize) -> usize {
        let spare = beside_keys.min(beside_clients / 2);
        spare.clamp(self.versions_min(), self.versions())
    }

    /// The default of `--max-index-bytes`. On a small member it is what the least of all other parts leave.
    pub fn index_max(self, block_cache: usize) -> usize {
        let fixed = WRITE_BUFFERS * WRITE_BUFFER_BYTES_MIN
            + LOG_QUEUES * self.log_queue()
            + block_cache
            + self.tables();
        let reserved = self.margin() + self.burst() + self.caches_min() + self.transit_min();
        let others = fixed + reserved + self.clients_min();
        self.index().min(self.limit.saturating_sub(others))
    }
}
