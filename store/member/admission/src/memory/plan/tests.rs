use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::limits::STREAM_BYTES;
use crate::memory::CONNECTION_BYTES;
use crate::memory::shares::LOG_QUEUES;

const MIB: usize = 1 << 20;
const SEEDS: u64 = 2000;
const STEPS: usize = 200;

/// A member that does all that its plan allows.
#[derive(Debug)]
struct Member {
    usage: Usage,
    held: Held,
    index_max: usize,
}

impl Member {
    /// `cache` and `write_buffer` are what the flags ask for.
    fn new(limit: usize, cache: usize, write_buffer: usize, tables: usize) -> Member {
        let shares = Shares::of(limit);
        let blocks = Shares::block_cache(cache);
        let events = shares.recent_events() + shares.older_events() + 2 * shares.store_events();
        let usage = Usage {
            limit,
            fixed: blocks + tables + LOG_QUEUES * shares.log_queue(),
            write_buffer_max: write_buffer.min(shares.write_buffer()),
            caches_max: cache - blocks + events,
            ..Usage::default()
        };
        Member {
            usage,
            held: Held::default(),
            index_max: shares.index_max(blocks),
        }
    }

    fn with_defaults(limit: usize) -> Member {
        Member::new(limit, Shares::of(limit).store_cache(), 32 * MIB, 0)
    }

    /// From 64 MiB to 1 TiB, with as many limits in each doubling.
    fn random(random: &mut StdRng) -> Member {
        let base = (64 * MIB) << random.random_range(0..14);
        let limit = base + amount(random, base);
        let shares = Shares::of(limit);
        let cache = random.random_range(8 * MIB..=shares.store_cache_max());
        let write_buffer = MIB << random.random_range(0..10);
        Member::new(limit, cache, write_buffer, amount(random, shares.tables()))
    }

    fn shares(&self) -> Shares {
        Shares::of(self.usage.limit)
    }

    fn plan(&self) -> Plan {
        plan(&self.usage, &self.held)
    }

    /// The parts, each with the greater of what it has and what it may take.
    fn sum(&self, plan: &Plan) -> usize {
        let (usage, held) = (&self.usage, &self.held);
        let buffers = usage.write_buffers.max(WRITE_BUFFERS * plan.write_buffer);
        let clients = held.lasting() + held.aside + held.backlog;
        let transit = plan.transit.max(self.shares().lane() + held.queue);
        let unexplained = usage.unexplained.max(self.shares().burst());
        let store = usage.fixed + buffers + usage.index + plan.caches;
        self.shares().margin() + store + clients.max(plan.clients) + unexplained + transit
    }

    /// Admits as `Memory::has_room` does, with a new plan if the present one has no room.
    fn admit(&mut self, present: &mut Plan, wanted: Held) -> bool {
        let shares = self.shares();
        if wanted.clients(shares) > present.clients.max(self.held.clients(shares)) {
            let next = plan(&self.usage, &wanted);
            if wanted.clients(shares) > next.clients {
                return false;
            }
            *present = next;
        }
        self.held = wanted;
        true
    }

    /// One use grows or shrinks within the plan. The plan can be older than the other uses.
    fn step(&mut self, present: &mut Plan, random: &mut StdRng) {
        let (mut wanted, shares) = (self.held, self.shares());
        match random.random_range(0..9) {
            0 => wanted.connections = amount(random, present.connections_max),
            1 => wanted.kept = amount(random, present.kept_max),
            2 => wanted.aside = amount(random, present.aside_max),
            3 => wanted.backlog = amount(random, present.backlog_max),
            4 => wanted.queue = amount(random, present.transit - shares.lane()),
            5 => wanted.waiter = amount(random, present.grant_max),
            6 => self.usage.write_buffers = amount(random, WRITE_BUFFERS * present.write_buffer),
            7 => self.usage.unexplained = amount(random, shares.burst()),
            _ => *present = self.plan(),
        }
        self.admit(present, wanted);
    }

    /// What passes has ended, and the connections for the excess are closed.
    fn settle(&mut self) {
        self.usage.write_buffers = 0;
        self.held = Held {
            connections: self.held.connections,
            kept: self.held.kept,
            ..Held::default()
        };
        let excess = self.plan().excess;
        let of_streams = excess.min(self.held.kept);
        self.held.kept -= of_streams;
        self.held.connections -= excess - of_streams;
    }
}

/// Prefers the ends of the range, where sums go wrong.
fn amount(random: &mut StdRng, most: usize) -> usize {
    match random.random_range(0..4) {
        0 => 0,
        1 => most,
        _ => random.random_range(0..=most),
    }
}

/// Calls `check` after each step of each seed. No client admits the index, so the member settles when it has grown.
fn walk(check: impl Fn(&mut Member, &Plan, &mut StdRng) -> bool) {
    for seed in 0..SEEDS {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut member = Member::random(random);
        let mut present = member.plan();
        for step in 0..STEPS {
            if step % 50 == 10 {
                member.usage.index = amount(random, member.index_max);
                member.settle();
                present = member.plan();
            }
            member.step(&mut present, random);
            let holds = check(&mut member, &present, random);
            assert!(holds, "seed {seed}, step {step}: {member:#?} {present:#?}");
        }
    }
}

#[test]
fn the_parts_never_add_up_to_more_than_the_limit() {
    walk(|member, present, _| {
        let next = member.plan();
        let shown = next.margin
            + next.fixed
            + next.resident
            + next.unexplained
            + next.caches
            + next.transit;
        let limit = member.usage.limit;
        member.sum(present) <= limit && member.sum(&next) <= limit && shown == limit
    });
}

#[test]
fn nothing_is_handed_out_that_unexplained_memory_has_taken() {
    walk(|member, _, random| {
        let (shares, held) = (member.shares(), member.held);
        let unexplained = amount(random, member.usage.limit);
        let usage = Usage {
            unexplained,
            lasting_unexplained: amount(random, unexplained),
            ..member.usage
        };
        let it = plan(&usage, &held);
        let sum = it.margin + it.fixed + it.resident + it.unexplained + it.caches + it.transit;
        let has_only_the_least = it.transit == shares.transit_min()
            && it.caches <= shares.caches_min()
            && it.clients <= held.clients(shares).max(shares.clients_min());
        sum == usage.limit || has_only_the_least
    });
}

#[test]
fn the_largest_grant_fits_when_all_that_passes_has_ended() {
    walk(|member, _, _| {
        let mut held = Held {
            connections: member.held.connections,
            kept: member.held.kept,
            ..Held::default()
        };
        let mut usage = member.usage;
        usage.write_buffers = WRITE_BUFFERS
            * plan(
                &Usage {
                    write_buffers: 0,
                    ..usage
                },
                &held,
            )
            .write_buffer;
        held.waiter = plan(&usage, &held).grant_max;
        plan(&usage, &held).transit >= member.shares().lane() + held.waiter
    });
}

#[test]
fn each_row_of_the_sizing_table_fits_with_a_stream_on_each_connection() {
    for (mebibytes, connections) in [(256, 800), (1024, 3000), (4096, 13_000), (16_384, 50_000)] {
        let mut member = Member::with_defaults(mebibytes * MIB);
        member.usage.index = member.usage.limit / 5;
        let mut present = member.plan();
        let wanted = Held {
            connections: connections * CONNECTION_BYTES,
            kept: connections * (STREAM_BYTES + (10 << 10)),
            ..Held::default()
        };
        assert!(member.admit(&mut present, wanted), "{mebibytes}");
        let it = member.plan();
        assert!(it.connections_max >= wanted.connections && it.kept_max >= wanted.kept);
        assert!(
            it.excess == 0 && it.aside_max >= member.usage.limit / 16,
            "{it:?}"
        );
    }
}

/// The numbers of `docs/reference/limits.md`.
#[test]
fn the_index_and_a_response_get_what_the_manual_says() {
    let mebibytes = |limit: usize| {
        let member = Member::with_defaults(limit * MIB);
        [member.index_max / MIB, member.plan().grant_max / 2 / MIB]
    };
    assert_eq!(
        [64, 128, 256, 512, 3072].map(mebibytes),
        [[23, 10], [56, 23], [116, 47], [256, 112], [1536, 917]]
    );
}
