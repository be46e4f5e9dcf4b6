//! The invariants of the queues, as assertions. Only tests and debug builds compile this file.

use super::Queues;
use super::place::Presence;

impl Queues {
    /// A check visits each pair of places, so a running server omits it while there are many.
    #[cfg(debug_assertions)]
    pub(super) fn assert_invariants_if_few(&self) {
        const PLACES_MAX: usize = 8;
        if self.table.places(..).nth(PLACES_MAX).is_none() {
            self.assert_invariants();
        }
    }

    /// Each call belongs to a place, and each place without a call ends by a timer or with its subscription.
    pub(crate) fn assert_invariants(&self) {
        self.table.assert_indexes();
        let mut call_count = 0;
        for (order, place) in self.table.places(..) {
            call_count += place.calls.len();
            assert!(place.calls.iter().all(|client| self.order_of_call(*client) == Some(order)), "an unknown call");
            assert_eq!(place.is_calling(), !place.calls.is_empty(), "the presence agrees with the calls");
            match place.presence {
                Presence::Calling => assert!(place.contact.is_none(), "a place with a call gets no message"),
                Presence::Queued | Presence::Invited { .. } | Presence::Suspended => {
                    assert!(place.contact.is_some(), "a queued place has a channel");
                }
                _ => assert!(place.timer().is_some(), "a place without a call or a channel has a timer"),
            }
            assert!(place.refusal.is_none() || !place.is_waiting(), "a refused place delays nobody");
        }
        assert_eq!(call_count, self.calls.len(), "each call belongs to a place");
    }
}
