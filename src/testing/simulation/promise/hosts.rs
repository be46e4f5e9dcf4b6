//! A single server and a cluster, with the same faults.

use crate::testing::simulation::World;
use crate::testing::single::SingleServer;

const STALL_MS: i64 = 3500;
/// A cluster may stop its clock for ten seconds, and its newest entry may be two seconds old.
const CLOCK_STOP_MS: i64 = 12_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// All processes are killed.
    Kill,
    Reboot,
    /// A single server stops on purpose, and a cluster loses its quorum.
    Stop,
    /// A single server restarts from a snapshot, and a cluster loses its leader after a compaction.
    Compaction,
    DiskStall,
    Freeze,
}

impl Kind {
    pub(super) const ALL: [Self; 6] =
        [Self::Kill, Self::Reboot, Self::Stop, Self::Compaction, Self::DiskStall, Self::Freeze];
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) down_ms: i64,
    /// By how much the wall clocks are wrong afterwards.
    pub(super) wall_step_ms: i64,
    /// After how many steps of the recovery the machines lose power.
    pub(super) second_crash: Option<u64>,
}

/// What the manual promises for a fault.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Outage {
    /// For how long no server runs.
    pub(super) down_ms: i64,
    /// By how much any key may outlive its TTL because of it.
    pub(super) slack_ms: i64,
    /// Whether a known lock keeps all that it had left, and not only a minute.
    pub(super) keeps_whole_lease: bool,
    /// Whether only a wall clock knows its length, and that clock is wrong.
    pub(super) trusts_wrong_clock: bool,
}

impl Outage {
    /// A wall clock that has gone back counts as no time.
    fn of(fault: Fault, slack_ms: i64, may_use_wall: bool) -> Self {
        let uncounted_ms = if may_use_wall && fault.wall_step_ms < 0 { fault.down_ms + 2000 } else { 0 };
        let trusts_wrong_clock = may_use_wall && fault.wall_step_ms > 0;
        Self {
            down_ms: fault.down_ms,
            slack_ms: slack_ms + uncounted_ms,
            keeps_whole_lease: fault.kind == Kind::Reboot,
            trusts_wrong_clock,
        }
    }
}

pub(super) trait Host {
    /// For how long the programs run after the last fault.
    const LAST_RUN_MS: i64;

    /// The true time.
    fn now_ms(&self) -> i64;
    /// Sends a request on a new connection.
    fn request(&mut self, connection: &str, text: &str);
    /// Lets a moment pass. Returns the replies with their connections.
    fn step(&mut self) -> Vec<(String, String)>;
    /// Begins a fault. [`Host::wait_out`] must follow.
    fn suffer(&mut self, fault: Fault) -> Outage;
    fn wait_out(&mut self, down_ms: i64);
}

pub(super) struct Single {
    server: SingleServer,
    now_ms: i64,
    stalled_until_ms: i64,
    waiting: Vec<String>,
    outage: Option<Fault>,
}

impl Single {
    pub(super) fn new() -> Self {
        Self { server: SingleServer::new(), now_ms: 0, stalled_until_ms: 0, waiting: Vec::new(), outage: None }
    }
}

impl Host for Single {
    const LAST_RUN_MS: i64 = 80_000;

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn request(&mut self, connection: &str, text: &str) {
        self.server.stage.play(&format!("{connection}: {text}"));
        self.waiting.push(connection.to_owned());
    }

    fn step(&mut self) -> Vec<(String, String)> {
        self.now_ms += 100;
        self.server.stall(self.now_ms < self.stalled_until_ms).pass(100);

        let mut replies = Vec::new();
        let stage = &mut self.server.stage;
        self.waiting.retain(|name| stage.next_reply(name).map(|reply| replies.push((name.clone(), reply))).is_none());
        replies
    }

    fn suffer(&mut self, fault: Fault) -> Outage {
        match fault.kind {
            Kind::DiskStall => self.stalled_until_ms = self.now_ms + STALL_MS,
            Kind::Freeze => {
                self.now_ms += STALL_MS;
                self.server.machine.advance_us(STALL_MS * 1000);
            }
            Kind::Stop => _ = self.server.stop(),
            Kind::Compaction => _ = self.server.compact(),
            // The newest requests have run, and their replies are lost.
            Kind::Kill => _ = self.server.commit(),
            Kind::Reboot => {}
        }
        if matches!(fault.kind, Kind::DiskStall | Kind::Freeze) {
            return Outage::default();
        }

        self.waiting.clear();
        self.outage = Some(fault);
        Outage::of(fault, 0, fault.kind == Kind::Reboot)
    }

    fn wait_out(&mut self, down_ms: i64) {
        let Some(fault) = self.outage.take() else { return };
        self.now_ms += down_ms;
        self.server.stage.clock.step_wall_us(fault.wall_step_ms * 1000);
        match fault.kind {
            Kind::Reboot => self.server.machine.reboot(down_ms * 1000),
            _ => self.server.machine.advance_us(down_ms * 1000),
        }

        if let Some(steps) = fault.second_crash {
            self.server.begin_start();
            self.server.journal.commit(steps % 4);
        }
        self.server.start_after(0);
    }
}

pub(super) struct Cluster(World);

impl Cluster {
    /// The wall clocks of the nodes are right, and no clock drifts. A fault can change that.
    pub(super) fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        world.ids().into_iter().for_each(|id| world.set_clock_speed(id, 1.0));
        world.wait_for_leader(None);
        world.synchronize_wall_clocks();
        Self(world)
    }
}

impl Host for Cluster {
    const LAST_RUN_MS: i64 = 15_000;

    fn now_ms(&self) -> i64 {
        self.0.now_us / 1000
    }

    fn request(&mut self, connection: &str, text: &str) {
        if let Some(leader) = self.0.leader() {
            self.0.request(leader, connection, text);
        }
    }

    fn step(&mut self) -> Vec<(String, String)> {
        self.0.pass(100);
        let replies = std::mem::take(&mut self.0.replies).into_iter();
        replies.filter_map(|(connection, reply)| Some((connection, reply?))).collect()
    }

    fn suffer(&mut self, fault: Fault) -> Outage {
        let world = &mut self.0;
        let (all, leader) = (world.ids(), world.leader().unwrap_or(1));
        let failover = Outage { slack_ms: CLOCK_STOP_MS, ..Outage::default() };
        let ending = match fault.kind {
            Kind::Kill | Kind::Reboot => all.clone(),
            Kind::Stop => vec![leader, leader % 3 + 1],
            Kind::Compaction => {
                all.iter().for_each(|id| world.compact(*id));
                world.end_process(leader, 1.0);
                world.restart_after(leader, 600);
                return failover;
            }
            Kind::DiskStall | Kind::Freeze => {
                let stall = if fault.kind == Kind::Freeze { World::pause } else { World::stall_disk };
                all.into_iter().for_each(|id| stall(world, id, STALL_MS));
                return failover;
            }
        };

        all.iter().for_each(|id| world.step_wall_clock(*id, fault.wall_step_ms));
        for id in ending {
            if fault.kind == Kind::Reboot {
                world.crash(id, 0.5)
            } else {
                world.end_process(id, 1.0)
            }
            world.restart_after(id, fault.down_ms);
            fault.second_crash.into_iter().for_each(|steps| world.crash_after_operations(id, steps + 1));
        }

        // A node without a reboot takes the wall clock if that is behind its own.
        let crashes = 1 + 3 * i64::from(fault.second_crash.is_some());
        let may_use_wall = fault.kind == Kind::Reboot || fault.second_crash.is_some() || fault.wall_step_ms < 0;
        Outage::of(fault, crashes * CLOCK_STOP_MS, may_use_wall)
    }

    fn wait_out(&mut self, down_ms: i64) {
        self.0.pass(down_ms);
    }
}
