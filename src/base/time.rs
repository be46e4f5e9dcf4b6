//! Points in time, and the only file that reads a clock.
//!
//! *Server time* starts as wall time when a log is created. Then it advances with the monotonic clock of the machine,
//! also across restarts of the server ([`Clock::resume`]). Therefore a step of the wall clock neither shortens nor
//! extends a lease. Deadlines, journal entries and the timer wheel use server time. *Wall time* is Unix time: EXPIREAT,
//! PXAT, EXPIRETIME and TIME use it. `keyspace::State` stores the difference between the two.
//!
//! The monotonic clock stops while the machine is suspended. Leases then stop too, like a client on the same machine
//! that renews them.
//!
//! A deadline that was given as Unix time follows a step of the wall clock of more than 100 ms. `now` does not change
//! during a command, a script or a transaction. The engine still holds a clock instead of getting the time with each
//! request, because TIME advances inside a script, as in Redis 7.0.
//!
//! A server sets its time back in two cases, by the time that the work took: after it has extended leases, and after it
//! has rebuilt its data because the journal lost entries. No command runs meanwhile, so no client and no entry sees the
//! later time. `lock/leases/outage.rs` says how the time without a server counts.

use crate::base::platform::clock::{WITHOUT_SUSPENSION, boot_id};
use nix::time::{ClockId, clock_gettime};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};
#[cfg(test)]
use std::sync::{Arc, atomic::AtomicU64};

/// A point in server time, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct Millis(pub(crate) i64);

impl Millis {
    /// The point `ttl_ms` later; `None` on overflow.
    pub(crate) fn checked_add(self, ttl_ms: i64) -> Option<Self> {
        self.0.checked_add(ttl_ms).map(Self)
    }

    /// Milliseconds from `earlier` to this point; negative when `earlier` is later.
    pub(crate) fn since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Whole seconds since the epoch, the resolution of OBJECT IDLETIME. Wraps after the year 2106.
    pub(crate) fn seconds(self) -> u32 {
        (self.0 / 1000) as u32
    }
}

/// When a key expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Deadline {
    /// The last millisecond in which the key exists, in server time.
    pub(crate) at: Millis,
    /// The client gave it as wall time (EXPIREAT, PXAT). It follows steps of the wall clock.
    pub(crate) wall: bool,
}

impl Deadline {
    /// A deadline `ttl_ms` after `now`; `None` on overflow.
    pub(crate) fn after(now: Millis, ttl_ms: i64) -> Option<Self> {
        now.checked_add(ttl_ms).map(|at| Self { at, wall: false })
    }

    /// Whether the key has expired at `now`. As in Redis, the key exists until its last millisecond has passed. `now`
    /// is rounded down, so otherwise a lease could end up to one millisecond early.
    pub(crate) fn passed(self, now: Millis) -> bool {
        now > self.at
    }

    /// Whether a command that sets this deadline at `now` deletes the key instead (Redis 7.0). Unlike
    /// [`passed`](Self::passed), this includes the last millisecond.
    pub(crate) fn is_too_late(self, now: Millis) -> bool {
        now >= self.at
    }
}

/// The deadline of a key after its value is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewDeadline {
    /// The old deadline (KEEPTTL, INCR, SORT .. STORE onto itself).
    Unchanged,
    /// The key becomes persistent.
    None,
    /// This deadline (SET .. PX). It may already have passed.
    At(Deadline),
}

/// Relates server time to the monotonic clock during one boot of a machine. The log stores it, so that server time
/// continues after a restart as if the server had never stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClockAnchor {
    /// Identifies the boot; `None` if it is unknown.
    pub(crate) boot: Option<u128>,
    /// Server time minus the machine's monotonic clock, in microseconds.
    pub(crate) ahead_us: i64,
}

/// The server time of the process that wrote a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LoggedTime {
    /// The time of the newest entry.
    pub(crate) last: Option<Millis>,
    /// The anchor of the process.
    pub(crate) anchor: Option<ClockAnchor>,
}

/// The clocks of a machine.
#[derive(Debug, Clone)]
pub(crate) enum Machine {
    /// The machine that this process runs on.
    Real,
    /// Clocks that a test or simulator moves. Clones share them.
    #[cfg(test)]
    Manual(Arc<ManualClocks>),
}

/// The state of a [`Machine::Manual`].
#[derive(Debug, Default)]
#[cfg(test)]
pub(crate) struct ManualClocks {
    boots: AtomicU64,
    monotonic_us: AtomicI64,
    wall_us: AtomicI64,
}

impl Machine {
    /// A manual machine. All its clocks start at `now`.
    #[cfg(test)]
    pub(crate) fn manual(now: Millis) -> Self {
        let (monotonic_us, wall_us) = (AtomicI64::new(now.0 * 1000), AtomicI64::new(now.0 * 1000));
        Self::Manual(Arc::new(ManualClocks { boots: AtomicU64::new(1), monotonic_us, wall_us }))
    }

    fn boot(&self) -> Option<u128> {
        match self {
            Self::Real => boot_id(),
            #[cfg(test)]
            Self::Manual(clocks) => Some(clocks.boots.load(Ordering::Relaxed).into()),
        }
    }

    fn monotonic_us(&self) -> i64 {
        match self {
            Self::Real => read_us(WITHOUT_SUSPENSION),
            #[cfg(test)]
            Self::Manual(clocks) => clocks.monotonic_us.load(Ordering::Relaxed),
        }
    }

    fn wall_us(&self) -> i64 {
        match self {
            Self::Real => read_us(ClockId::CLOCK_REALTIME),
            #[cfg(test)]
            Self::Manual(clocks) => clocks.wall_us.load(Ordering::Relaxed),
        }
    }

    /// Moves the clocks of a manual machine forward. Does nothing on a real machine.
    #[cfg(test)]
    pub(crate) fn advance_us(&self, by_us: i64) {
        if let Self::Manual(clocks) = self {
            clocks.monotonic_us.fetch_add(by_us, Ordering::Relaxed);
            clocks.wall_us.fetch_add(by_us, Ordering::Relaxed);
        }
    }

    /// Reboots a manual machine, which is off for `off_us`. Does nothing on a real machine.
    #[cfg(test)]
    pub(crate) fn reboot(&self, off_us: i64) {
        if let Self::Manual(clocks) = self {
            clocks.boots.fetch_add(1, Ordering::Relaxed);
            clocks.monotonic_us.store(0, Ordering::Relaxed);
            clocks.wall_us.fetch_add(off_us, Ordering::Relaxed);
        }
    }
}

/// Where the server time of a process has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClockOrigin {
    /// There is no log to continue.
    WallTime,
    /// It has run on since the last process, because the machine was not rebooted.
    Anchor,
    /// It continues from there, because only the wall clock knows how long the machine was off.
    NewestEntry,
}

/// Server time and wall time.
#[derive(Debug)]
pub(crate) struct Clock {
    machine: Machine,
    boot: Option<u128>,
    origin: ClockOrigin,
    /// [`ClockAnchor::ahead_us`].
    ahead_us: AtomicI64,
}

impl Clock {
    /// The clock of this machine, with a server time that starts as wall time.
    pub(crate) fn system() -> Self {
        Self::resume(Machine::Real, LoggedTime::default())
    }

    /// A clock that starts at `now` and that only [`Clock::advance_us`] moves.
    #[cfg(test)]
    pub(crate) fn manual(now: Millis) -> Self {
        Self::resume(Machine::manual(now), LoggedTime::default())
    }

    /// A clock whose server time continues that of a log.
    ///
    /// If the machine has not been rebooted, the time since the last process counts, and a lease ends as if the server
    /// had never stopped. After a reboot, server time continues from the newest entry, until the engine has protected
    /// the locks from a wrong wall clock. Without entries it starts as wall time.
    pub(crate) fn resume(machine: Machine, logged: LoggedTime) -> Self {
        let (boot, monotonic_us) = (machine.boot(), machine.monotonic_us());
        let last_us = logged.last.map(|last| last.0.saturating_mul(1000));
        let same_boot = logged.anchor.filter(|anchor| anchor.boot.is_some() && anchor.boot == boot);
        // Never before the newest entry, even if the log has a wrong anchor.
        let kept_us = same_boot.map(|anchor| anchor.ahead_us + monotonic_us).max(last_us);
        let now_us = kept_us.unwrap_or_else(|| machine.wall_us());
        let origin = match (same_boot, last_us) {
            (Some(_), _) => ClockOrigin::Anchor,
            (None, Some(_)) => ClockOrigin::NewestEntry,
            (None, None) => ClockOrigin::WallTime,
        };
        Self { machine, boot, origin, ahead_us: AtomicI64::new(now_us - monotonic_us) }
    }

    pub(crate) fn origin(&self) -> ClockOrigin {
        self.origin
    }

    /// The anchor that a log must store.
    pub(crate) fn anchor(&self) -> ClockAnchor {
        ClockAnchor { boot: self.boot, ahead_us: self.ahead_us.load(Ordering::Relaxed) }
    }

    /// Server time in microseconds. Goes back only in [`Clock::continue_from`].
    #[inline]
    pub(crate) fn now_us(&self) -> i64 {
        self.ahead_us.load(Ordering::Relaxed) + self.machine.monotonic_us()
    }

    /// Server time continues from `now`, which may be earlier than the present. For example, it is the time of another
    /// server, which this one replaces.
    pub(crate) fn continue_from(&self, now: Millis) {
        self.ahead_us.store(now.0.saturating_mul(1000) - self.machine.monotonic_us(), Ordering::Relaxed);
    }

    /// Server time.
    pub(crate) fn now(&self) -> Millis {
        Millis(self.now_us().div_euclid(1000))
    }

    /// Wall time in microseconds, as TIME returns it.
    pub(crate) fn wall_us(&self) -> i64 {
        self.machine.wall_us()
    }

    /// Moves the clocks of a manual machine forward. Does nothing on a real machine.
    #[cfg(test)]
    pub(crate) fn advance_us(&self, by_us: i64) {
        self.machine.advance_us(by_us);
    }

    /// Blocks the thread. On a manual machine it moves the clocks forward instead.
    pub(crate) fn sleep_us(&self, for_us: i64) {
        match self.machine {
            Machine::Real => std::thread::sleep(std::time::Duration::from_micros(for_us.max(0) as u64)),
            #[cfg(test)]
            Machine::Manual(_) => self.advance_us(for_us.max(0)),
        }
    }

    /// Steps the wall clock of a manual machine, as NTP or an operator would. Does nothing on a real machine.
    #[cfg(test)]
    pub(crate) fn step_wall_us(&self, by_us: i64) {
        if let Machine::Manual(clocks) = &self.machine {
            clocks.wall_us.fetch_add(by_us, Ordering::Relaxed);
        }
    }
}

/// The local time in the format of redis-server's log: `01 Dec 2026 10:20:30.123`. The first call reads the time zone;
/// redis-server reads it at its start.
pub(crate) fn log_stamp() -> String {
    static ZONE: OnceLock<jiff::tz::TimeZone> = OnceLock::new();
    let zone = ZONE.get_or_init(jiff::tz::TimeZone::system);
    jiff::Timestamp::now().to_zoned_datetime(zone.clone()).strftime("%d %b %Y %H:%M:%S%.3f").to_string()
}

/// A Unix time for people: `2026-12-01 10:20 UTC`.
pub(crate) fn utc_text(unix_s: i64) -> String {
    // Certificates without an end name the last second of the year 9999, which `jiff` cannot represent.
    let time = jiff::Timestamp::from_second(unix_s).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}

/// A Unix time in the local time zone: `2026-12-01 10:20:30`. `None` if it is out of range.
pub(crate) fn local_date(unix_ms: i64) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(unix_ms).ok()?;
    Some(time.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S").to_string())
}

/// Not by `Instant` or `SystemTime`: they read the same clocks, but computing a difference takes longer than that.
pub(crate) fn read_us(clock: ClockId) -> i64 {
    let now = clock_gettime(clock).expect("every system has this clock");
    now.tv_sec() * 1_000_000 + now.tv_nsec() / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_time_ignores_steps_of_the_wall_clock() {
        let clock = Clock::manual(Millis(1_000));
        assert_eq!(clock.now(), Millis(1_000));
        clock.advance_us(1_500);
        assert_eq!((clock.now(), clock.now_us()), (Millis(1_001), 1_001_500));
        clock.step_wall_us(3_600_000_000);
        assert_eq!(clock.now(), Millis(1_001));
        assert_eq!(clock.wall_us(), 3_601_001_500);
    }

    #[test]
    fn a_key_exists_until_its_last_millisecond_has_passed() {
        let deadline = Deadline::after(Millis(10), 5).expect("no overflow");
        assert!(!deadline.passed(Millis(15)) && deadline.passed(Millis(16)));
        assert!(!deadline.is_too_late(Millis(14)) && deadline.is_too_late(Millis(15)));
        assert_eq!(Deadline::after(Millis(1), i64::MAX), None);
    }

    /// The logged time after an entry written now.
    fn logged(clock: &Clock) -> LoggedTime {
        LoggedTime { last: Some(clock.now()), anchor: Some(clock.anchor()) }
    }

    #[test]
    fn server_time_continues_after_restarts_and_stops_while_the_machine_is_off() {
        let machine = Machine::manual(Millis(1_000_000));
        let first = Clock::resume(machine.clone(), LoggedTime::default());
        let log = logged(&first);
        first.step_wall_us(3_600_000_000);
        first.advance_us(5_000_000);
        let second = Clock::resume(machine.clone(), log);
        assert_eq!((second.now(), second.anchor()), (Millis(1_005_000), first.anchor()));
        assert_eq!(second.wall_us(), 4_605_000_000);
        let log = logged(&second);
        second.advance_us(7_000_000);
        machine.reboot(60_000_000);
        let third = Clock::resume(machine, log);
        assert_eq!((third.now(), third.wall_us()), (Millis(1_005_000), 4_672_000_000));
    }

    #[test]
    fn an_anchor_of_an_unknown_boot_is_ignored() {
        let machine = Machine::manual(Millis(9_000));
        let anchor = Some(ClockAnchor { boot: None, ahead_us: 1_000_000 });
        assert_eq!(Clock::resume(machine.clone(), LoggedTime { last: None, anchor }).now(), Millis(9_000));
        assert_eq!(Clock::resume(machine, LoggedTime { last: Some(Millis(5)), anchor }).now(), Millis(5));
        // The real machine has the same boot id in each call.
        assert_eq!(boot_id(), boot_id());
        let far = Some(Millis(i64::from(u32::MAX) * 10_000));
        assert!(Some(Clock::resume(Machine::Real, LoggedTime { last: far, anchor: None }).now()) >= far);
    }
}
