//! Checks the promise about leases itself: no lock is granted before the end of a lease that was confirmed to another
//! holder, and no key outlives its bounds.
//!
//! Random programs (`programs.rs`) run on a single server and on a cluster (`hosts.rs`), through each kind of break and
//! outage. Their model knows only the replies, and which fault the test has caused. `renewals.rs` has a second model
//! on the same hosts, for stalls.

mod hosts;
mod programs;
mod renewals;

use crate::base::mistake::{Mistake, make};
use crate::testing::size::seeds;
use hosts::{Cluster, Fault, Host, Kind, Single};
use programs::Programs;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const FAULTS_PER_SEED: usize = 4;

/// Returns how many calls were refused.
fn play_on<H: Host>(mut host: H, seed: u64) -> usize {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut programs = Programs::new(seed);
    for _ in 0..FAULTS_PER_SEED {
        programs.run(&mut host, random.random_range(5000..15_000));

        let fault = Fault {
            kind: *Kind::ALL.choose(&mut random).expect("there are faults"),
            down_ms: *[100, 2500, 12_000, 70_000, 200_000].choose(&mut random).expect("there are times"),
            wall_step_ms: *[0, 0, 3_600_000, -3_600_000].choose(&mut random).expect("there are steps"),
            second_crash: random.random_ratio(1, 2).then(|| random.random_range(0..40)),
        };
        let outage = host.suffer(fault);
        programs.note_fault(host.now_ms(), outage);
        host.wait_out(outage.down_ms);
    }
    programs.run(&mut host, H::LAST_RUN_MS);
    assert!(host.now_ms() - programs.answered_ms < 10_000, "no server answers at the end");
    programs.refusals
}

/// Plays one seed.
pub(super) fn play(seed: u64) {
    play_on(Single::new(), seed);
    play_on(Cluster::new(seed), seed);
    renewals::play_on(Single::new(), seed);
    renewals::play_on(Cluster::new(seed), seed);
}

/// Some seed must fail with each of the mistakes.
fn assert_found<T>(mistakes: &[Mistake], play: fn(u64) -> T) {
    for mistake in mistakes {
        make(Some(*mistake));
        let is_found = (0..60).any(|seed| std::panic::catch_unwind(|| play(seed)).is_err());
        make(None);
        assert!(is_found, "no seed reveals {mistake:?}");
    }
}

#[test]
fn no_confirmed_lease_ends_early_on_a_single_server() {
    let refusals: usize = seeds(40).map(|seed| play_on(Single::new(), seed)).sum();
    assert!(refusals > 0, "no program has met the rule for forgotten holds");
}

#[test]
fn no_confirmed_lease_ends_early_in_a_cluster() {
    let refusals: usize = seeds(12).map(|seed| play_on(Cluster::new(seed), seed)).sum();
    assert!(refusals > 0, "no program has met the rule for forgotten holds");
}

#[test]
fn random_programs_find_the_mistakes_of_leases() {
    use Mistake::{AllowRefusedRelease, LogTimeBeforeExtension, ShortenLease, SkipExtension};
    let both = [ShortenLease, SkipExtension, Mistake::StopClockInOutage];
    assert_found(&both, |seed| play_on(Cluster::new(seed), seed));

    let others = [AllowRefusedRelease, LogTimeBeforeExtension, Mistake::TrustWallClock];
    assert_found(&[&both[..], &others].concat(), |seed| play_on(Single::new(), seed));
}

fn assert_keys_have_ended(ended: impl Iterator<Item = [usize; 2]>) {
    let [data, locks] = ended.fold([0; 2], |[data, locks], more| [data + more[0], locks + more[1]]);
    assert!(data > 0 && locks > 0, "the model has seen only {data} keys and {locks} locks end");
}

#[test]
fn stall_of_a_single_server_costs_no_living_holder_its_lock() {
    assert_keys_have_ended(seeds(20).map(|seed| renewals::play_on(Single::new(), seed)));
}

#[test]
fn stall_of_a_cluster_costs_no_living_holder_its_lock() {
    assert_keys_have_ended(seeds(6).map(|seed| renewals::play_on(Cluster::new(seed), seed)));
}

#[test]
fn renewing_holders_find_the_mistakes_of_stalls() {
    use Mistake::{ForgetRenewal, GiveBackWholeStall, IgnoreGap, IgnoreHangingDisk, RunRequestsInStall, SkipExtension};
    assert_found(&[IgnoreGap], |seed| renewals::play_on(Cluster::new(seed), seed));

    let all = [IgnoreGap, IgnoreHangingDisk, RunRequestsInStall, GiveBackWholeStall, SkipExtension, ForgetRenewal];
    assert_found(&all, |seed| renewals::play_on(Single::new(), seed));
}
