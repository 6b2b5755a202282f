//! Counts the memory of one request, by the same rules for gRPC and for JSON.

use std::sync::Arc;

use super::{ClientClass, ConnectionState, LimitExceeded, Reservation};
use crate::limits::{ELEMENT_BYTES, UNAUTHENTICATED_MESSAGE_BYTES};

/// The memory of a call and of the message that it reads. Dropping this value releases the memory.
pub struct RequestMemory {
    reservation: Reservation,
    /// Memory of the call itself while it waits for its first message.
    call_bytes: usize,
}

impl RequestMemory {
    /// Reserves nothing yet. `call_bytes` is reserved later, together with the first message.
    pub fn new(
        connection: Arc<ConnectionState>,
        class: ClientClass,
        call_bytes: usize,
    ) -> RequestMemory {
        RequestMemory {
            reservation: Reservation::new(connection, class),
            call_bytes,
        }
    }

    pub fn connection(&self) -> &Arc<ConnectionState> {
        self.reservation.connection()
    }

    pub fn class(&self) -> ClientClass {
        self.reservation.class()
    }

    /// Call this once the client is authenticated.
    pub fn mark_authenticated(&mut self) -> Result<(), LimitExceeded> {
        self.reservation.mark_authenticated()
    }

    /// Counts an incomplete message of this size, in addition to the call itself.
    pub fn count_incomplete(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        self.reservation.set(self.call_bytes.saturating_add(bytes))
    }

    /// Counts a complete message before it is decoded. `bytes` is the result of [`decoded_bytes`].
    /// Short messages do not count. For an unauthenticated client, memory that is already reserved for
    /// the call itself stays reserved until the call ends.
    pub fn count_complete(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        if self.class() == ClientClass::Authenticated {
            self.call_bytes = 0;
        }
        if bytes > UNAUTHENTICATED_MESSAGE_BYTES {
            return self.count_incomplete(bytes);
        }
        // Only release memory here. A short request that arrived complete has reserved nothing.
        let call_bytes = self.call_bytes.min(self.reservation.bytes);
        self.reservation.set(call_bytes)
    }
}

/// The memory of a message with this length and this number of elements, after it is decoded.
pub fn decoded_bytes(message_bytes: usize, elements: usize) -> usize {
    message_bytes.saturating_add(elements.saturating_mul(ELEMENT_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{UNAUTHENTICATED_CONNECTION_BYTES, WAITING_CALL_BYTES};
    use crate::metrics::RefusalCounters;
    use crate::wire::budget::Budget;

    const SHORT: usize = 1000;
    const LONG: usize = UNAUTHENTICATED_MESSAGE_BYTES + 1;

    fn used(connection: &ConnectionState, class: ClientClass) -> usize {
        connection.used(class)[0]
    }

    #[test]
    fn a_call_counts_while_it_waits_for_its_client() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        for (class, after_message) in [
            (ClientClass::Authenticated, 0),
            (ClientClass::Unauthenticated, WAITING_CALL_BYTES),
        ] {
            let mut memory = RequestMemory::new(connection.clone(), class, WAITING_CALL_BYTES);
            memory.count_incomplete(SHORT).unwrap();
            assert_eq!(used(&connection, class), WAITING_CALL_BYTES + SHORT);
            memory.count_complete(LONG).unwrap();
            assert_eq!(used(&connection, class), after_message + LONG);
            memory.count_complete(SHORT).unwrap();
            assert_eq!(used(&connection, class), after_message);
            drop(memory);
            assert_eq!(used(&connection, class), 0);
        }
    }

    #[test]
    fn a_short_request_that_arrives_complete_does_not_count() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        for class in [ClientClass::Authenticated, ClientClass::Unauthenticated] {
            let mut memory = RequestMemory::new(connection.clone(), class, WAITING_CALL_BYTES);
            memory.count_complete(SHORT).unwrap();
            assert_eq!(used(&connection, class), 0);
        }
    }

    #[test]
    fn the_number_of_incomplete_short_messages_is_limited_for_unauthenticated_clients() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        let start_request = || {
            let class = ClientClass::Unauthenticated;
            let mut memory = RequestMemory::new(connection.clone(), class, WAITING_CALL_BYTES);
            memory.count_incomplete(SHORT).ok().map(|()| memory)
        };
        let requests: Vec<_> = std::iter::from_fn(start_request).collect();
        let expected = UNAUTHENTICATED_CONNECTION_BYTES / (WAITING_CALL_BYTES + SHORT);
        assert_eq!(requests.len(), expected);
    }
}
