//! Divides the limit. [`plan`] has no effect: `division.rs` reads the counters for it, and resizes the pools.
//!
//! Each part first gets its least size, or what it holds already. What is then free is handed out once, so the parts cannot
//! add up to more than the limit.

#[cfg(test)]
mod tests;

use super::shares::{Shares, WRITE_BUFFER_BYTES_MIN, WRITE_BUFFERS};

/// What the member uses apart from its grants, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub limit: usize,
    pub index: usize,
    /// What RocksDB and the queues of the log can use, without the write buffers.
    pub fixed: usize,
    /// What all write buffers hold, and the full size of one.
    pub write_buffers: usize,
    pub write_buffer_max: usize,
    /// The most that the caches may have now.
    pub caches_max: usize,
    /// What is measured but not counted. It makes work wait.
    pub unexplained: usize,
    /// The part of `unexplained` that has stayed for two seconds. Only this part causes refusals.
    pub lasting_unexplained: usize,
}

/// The sums of all grants, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Held {
    /// With what their sockets hold beside the backlog.
    pub connections: usize,
    /// Streams and watches.
    pub kept: usize,
    /// Calls and readers that wait.
    pub aside: usize,
    /// What connections hold because their clients have not read it.
    pub backlog: usize,
    /// Transit, without the lane.
    pub queue: usize,
    /// The size of the queue that serves the next waiter for transit.
    pub waiter: usize,
}

impl Held {
    /// Calls and the backlog each have a reserve, so that neither can be shut out.
    pub fn clients(&self, shares: Shares) -> usize {
        let reserve = shares.reserve();
        self.lasting() + self.aside.max(reserve) + self.backlog.max(reserve)
    }

    fn lasting(&self) -> usize {
        self.connections + self.kept
    }
}

/// How the limit is divided, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plan {
    pub margin: usize,
    pub fixed: usize,
    /// The index, and what clients hold or may take under this plan.
    pub resident: usize,
    pub unexplained: usize,
    pub caches: usize,
    pub transit: usize,

    /// The size of one write buffer.
    pub write_buffer: usize,
    /// [`Held::clients`] may grow up to this without a new plan.
    pub clients: usize,
    /// The same if no memory were in transit.
    pub clients_max: usize,
    /// Each of these four is only allowed within `clients`.
    pub connections_max: usize,
    pub kept_max: usize,
    pub aside_max: usize,
    pub backlog_max: usize,
    /// The most that one grant may ask for.
    pub grant_max: usize,
    /// Connections that hold this much must close, because the index or the sockets have grown, or the limit has fallen.
    pub excess: usize,
    /// What neither the index nor the clients use of their common share.
    pub spare_resident: usize,
}

/// The memory that is not handed out yet.
#[derive(Clone, Copy)]
struct Free(usize);

impl Free {
    fn take(&mut self, wanted: usize) -> usize {
        let taken = wanted.min(self.0);
        self.0 -= taken;
        taken
    }

    fn without(self, bytes: usize) -> Free {
        Free(self.0.saturating_sub(bytes))
    }

    /// Write buffers shrink only with their next flush, so they leave half of the free memory to others.
    fn take_for_buffers(&mut self, usage: &Usage) -> usize {
        let full = WRITE_BUFFERS * usage.write_buffer_max;
        self.take((full - least_buffers(usage)).min(self.0 / 2))
    }
}

fn least_buffers(usage: &Usage) -> usize {
    WRITE_BUFFERS * usage.write_buffer_max.min(WRITE_BUFFER_BYTES_MIN)
}

/// No single use takes all that it shares with others.
fn leave_an_eighth(bytes: usize) -> usize {
    bytes / 8 * 7
}

pub fn plan(usage: &Usage, held: &Held) -> Plan {
    let shares = Shares::of(usage.limit);
    let caches_min = shares.caches_min().min(usage.caches_max);
    let least_fixed = usage.fixed + least_buffers(usage);
    let least = shares.margin() + least_fixed + usage.index + caches_min + shares.transit_min();
    let free_with =
        |unexplained: usize| Free(usage.limit).without(least + unexplained.max(shares.burst()));
    let for_clients = |free: Free| {
        let beside_index = shares.resident_max().saturating_sub(usage.index);
        free.0.min(beside_index).max(shares.clients_min())
    };

    // Refusals depend on memory that lasts.
    let lasting_free = free_with(usage.lasting_unexplained);
    let clients_max = for_clients(lasting_free);
    let staying = held.lasting() + 2 * shares.reserve();
    let mut for_one = lasting_free.without(staying.max(shares.clients_min()));
    for_one.take_for_buffers(usage);
    let grant_max = (shares.queue_min() + leave_an_eighth(for_one.0)).min(shares.grant_max());

    // Memory that is in use cannot be handed out again.
    let held_buffers = usage.write_buffers.saturating_sub(least_buffers(usage));
    let held_queue = held.queue.saturating_sub(shares.queue_min());
    let clients_now = for_clients(lasting_free.without(held_buffers + held_queue));
    let held_clients = held.clients(shares).max(shares.clients_min());
    let mut free = free_with(usage.unexplained).without(held_clients);
    let planned_buffers = free.without(held_queue).take_for_buffers(usage);
    let more_buffers = planned_buffers.max(held_buffers);
    free = free.without(more_buffers);

    // The next waiter goes before the caches, and these before idle transit.
    let for_waiter = held
        .waiter
        .min(grant_max)
        .saturating_sub(shares.queue_min());
    let is_waiter_in_need = for_waiter > free.0;
    let half = free.0 / 2;
    let busy = (held.queue + held.queue / 2).min(half);
    let busy_queue = free.take(for_waiter.max(held_queue).max(busy));
    let caches = caches_min + free.take(usage.caches_max - caches_min);
    let idle_queue = free.take(half.saturating_sub(busy_queue));
    let room = free.take(clients_now.saturating_sub(held_clients));

    // Neither connections nor streams can take all that lasts.
    let least_lasting = shares.clients_min() / 4;
    let lasting_beside = |other: usize| {
        leave_an_eighth(clients_max)
            .min(clients_max - 2 * shares.reserve())
            .saturating_sub(other.max(least_lasting))
            .max(least_lasting)
    };
    // Calls come before the backlog, because they are refused, and streams only wait.
    let for_passing = clients_max.saturating_sub(held.lasting());
    let for_calls = leave_an_eighth(for_passing).saturating_sub(held.backlog);
    let for_backlog = match is_waiter_in_need {
        true => 0,
        false => for_passing.saturating_sub(held.aside) / 2,
    };
    let counted_max = for_clients(free_with(0));
    Plan {
        margin: shares.margin(),
        fixed: least_fixed + more_buffers,
        resident: usage.index + held_clients + room,
        unexplained: usage.unexplained.max(shares.burst()),
        caches,
        transit: shares.transit_min() + busy_queue + idle_queue + free.0,
        write_buffer: (least_buffers(usage) + planned_buffers) / WRITE_BUFFERS,
        clients: clients_now.min(held_clients + room),
        clients_max,
        connections_max: lasting_beside(held.kept),
        kept_max: lasting_beside(held.connections),
        aside_max: for_calls.max(shares.reserve()),
        backlog_max: for_backlog.max(shares.reserve()),
        grant_max,
        excess: staying.saturating_sub(counted_max),
        spare_resident: shares
            .resident_max()
            .saturating_sub(usage.index + held_clients),
    }
}
