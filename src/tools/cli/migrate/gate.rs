//! [`Gate`]: tells all relays in which [`Phase`] the switch is, and waits until they have done what it asks.

use super::error::{Error, Result};
use super::session::Session;
use super::wire::Ends;
use ahash::AHashMap;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

/// The phases in their order. Until the commit, no connection to the source changes, so a cancel only returns to
/// `Source`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Requests go to the source.
    Source,
    /// Only clients with an open WATCH or MULTI continue.
    FinishTransactions,
    /// No request leaves. A relay is ready when it has all replies, except that of a blocked command.
    Hold,
    /// Each relay builds its connection on the target, and a subscriber reads its last messages.
    Prepare,
    /// The switch is committed. Blocked commands go to the target first, so that `XREAD .. $` misses no entry.
    Move,
    /// Requests go to the target. This phase never ends.
    Target,
    /// The proxy stops before the switch. Blocked commands end on the source.
    Stop,
}

/// What the other tasks know about one relay.
pub(super) struct Place {
    /// The address of the client.
    pub(super) client: String,
    pub(super) session: RefCell<Session>,
    /// The addresses of the connection to the source.
    pub(super) upstream: Cell<Option<Ends>>,
    /// Whether the relay has done all that the phase asks.
    pub(super) is_ready: Cell<bool>,
    pub(super) must_close: Cell<bool>,
    /// The replies that wait for the client.
    unread_bytes: Cell<usize>,
    /// Is woken when the phase changes.
    pub(super) waker: RefCell<Waker>,
}

impl Place {
    pub(super) fn close(&self) {
        self.must_close.set(true);
        self.waker.borrow().wake_by_ref();
    }
}

pub(super) struct Gate {
    phase: Cell<Phase>,
    places: RefCell<AHashMap<*const Place, Rc<Place>>>,
    /// The sum of all places.
    unread_bytes: Cell<usize>,
    /// Why a relay cannot do what the phase asks.
    failure: RefCell<Option<Error>>,
}

impl Gate {
    /// It holds all requests, until the proxy knows where they belong.
    pub(super) fn new() -> Self {
        let phase = Cell::new(Phase::Hold);
        Self { phase, places: RefCell::default(), unread_bytes: Cell::new(0), failure: RefCell::default() }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase.get()
    }

    pub(super) fn is_committed(&self) -> bool {
        matches!(self.phase(), Phase::Move | Phase::Target)
    }

    /// Invariant: no phase leads back to the source after the commit.
    pub(super) fn enter(&self, phase: Phase) {
        assert!(!self.is_committed() || phase == Phase::Target, "{phase:?} after the commit");
        self.phase.set(phase);
        self.failure.take();
        for place in self.places.borrow().values() {
            place.is_ready.set(false);
            place.waker.borrow().wake_by_ref();
        }
    }

    /// Waits until all relays are ready.
    pub(super) async fn settle(&self) -> Result<()> {
        loop {
            tokio::task::yield_now().await;
            if let Some(failure) = self.failure.take() {
                return Err(failure);
            }
            if self.late_client().is_none() {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// The address of a client whose relay is not ready.
    pub(super) fn late_client(&self) -> Option<String> {
        self.places.borrow().values().find(|place| !place.is_ready.get()).map(|place| place.client.clone())
    }

    pub(super) fn fail(&self, why: Error) {
        self.failure.borrow_mut().get_or_insert(why);
    }

    pub(super) fn add(&self, client: String) -> Rc<Place> {
        let place = Rc::new(Place {
            client,
            session: RefCell::default(),
            upstream: Cell::new(None),
            is_ready: Cell::new(false),
            must_close: Cell::new(false),
            unread_bytes: Cell::new(0),
            waker: RefCell::new(Waker::noop().clone()),
        });
        self.places.borrow_mut().insert(Rc::as_ptr(&place), Rc::clone(&place));
        place
    }

    /// The relay must never send to the source again.
    pub(super) fn remove(&self, place: &Rc<Place>) {
        self.count_unread(place, 0);
        self.places.borrow_mut().remove(&Rc::as_ptr(place));
    }

    pub(super) fn places(&self) -> Vec<Rc<Place>> {
        self.places.borrow().values().cloned().collect()
    }

    pub(super) fn count_unread(&self, place: &Place, bytes: usize) {
        self.unread_bytes.set(self.unread_bytes.get() - place.unread_bytes.replace(bytes) + bytes);
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.unread_bytes.get()
    }

    /// The address of the client with the most unread replies.
    pub(super) fn slowest_reader(&self) -> String {
        let places = self.places.borrow();
        let slowest = places.values().max_by_key(|place| place.unread_bytes.get());
        slowest.map(|place| place.client.clone()).unwrap_or_default()
    }
}
