//! Asserts the invariants of [`lock`](crate::lock) after each entry of each engine in a test: in transcripts, in the
//! model tests and in the simulator. Only tests compile this file.

use crate::execution::engine::Engine;
use crate::lock::native::invariants::Holds;
use crate::testing::transcript::Stage;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A check visits all databases, holds or places, so it is omitted while there are more.
const VISITS_MAX: usize = 64;

/// The holds at the last check, and the term of this leader then.
#[derive(Default)]
pub(in crate::execution::engine) struct CheckedHolds(Option<(u64, Holds)>);

impl Engine {
    pub(in crate::execution::engine) fn assert_lock_invariants(&mut self) {
        let queues = self.local.waiters.locks();
        if queues.places_after(0).nth(VISITS_MAX).is_none() {
            queues.assert_invariants();
        }
        let (state, term) = (&self.dataset.state, self.dataset.term());
        let earlier = self.local.waiters.checked_holds.0.take().filter(|(checked, _)| *checked == term);
        // A follower of a leader or of a Redis applies commands that ran elsewhere.
        if !self.leads() || state.has_source() || state.databases() > VISITS_MAX || state.token_count() > VISITS_MAX {
            return;
        }
        state.assert_session_holds();
        let holds = state.holds();
        if let Some((_, earlier)) = earlier {
            holds.assert_tokens_rose(&earlier);
            if self.local.clients.running() == 0 {
                holds.assert_none_ended_early(&earlier, state.locks.sessions(), self.dataset.now);
            }
        }
        self.local.waiters.checked_holds.0 = Some((term, holds));
    }
}

/// The message of the assertion that fails at the end of the next command.
fn violation(mut stage: Stage) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| stage.engine.finish_command())).expect_err("an invariant is broken");
    *panic.downcast::<String>().expect("a message")
}

#[test]
fn a_hold_that_ends_without_a_cause_is_noticed() {
    let mut stage = Stage::new();
    stage.play("A: LOCK k a PX 1000\nadvance 1000");
    stage.engine.dataset.db_handle(0).delete(b"k");
    assert_eq!(violation(stage), "the hold of k has ended early");
}

#[test]
fn a_token_that_repeats_is_noticed() {
    let mut stage = Stage::new();
    stage.play("A: LOCK j a PX 1000\nA: LOCK k a PX 1000");
    let state = &mut stage.engine.dataset.state;
    state.set_token(0, b"k", state.token(0, b"j").expect("a token"));
    assert!(violation(stage).starts_with("a new hold has the token"));
}
