//! A single server and a cluster, with the same faults.

use crate::storage::journal::{Journal, NodeId};
use crate::testing::simulation::World;
use crate::testing::single::SingleServer;

const STALL_MS: i64 = 3500;
const SLOW_SYNC_MS: i64 = 3000;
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
    /// What a stall may add to a lock, beyond the two seconds that each fault may add.
    pub(super) stall_ms: i64,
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
            stall_ms: 0,
            slack_ms: slack_ms + uncounted_ms,
            keeps_whole_lease: fault.kind == Kind::Reboot,
            trusts_wrong_clock,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StallKind {
    /// Each disk of a cluster hangs.
    HangingDisk,
    /// Each sync takes three seconds.
    SlowDisk,
    /// A cluster freezes its leader or all nodes.
    Freeze,
    SlowCommand,
}

impl StallKind {
    pub(super) const ALL: [Self; 4] = [Self::HangingDisk, Self::SlowDisk, Self::Freeze, Self::SlowCommand];
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Stall {
    pub(super) kind: StallKind,
    pub(super) ms: i64,
}

pub(super) trait Host {
    /// By how much one failover may delay the end of any key.
    const FAILOVER_MS_MAX: i64;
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

    /// Begins a stall, which lasts through the next steps.
    fn stall(&mut self, stall: Stall);
    /// Kills the server or the leader, which starts again after this time. It may keep what its disk has not synced.
    fn crash(&mut self, down_ms: i64, keeps_unsynced: bool);
    /// The connections that will get no reply.
    fn take_closed(&mut self) -> Vec<String>;
}

pub(super) struct Single {
    server: SingleServer,
    now_ms: i64,
    disk: Disk,
    /// Requests wait in their sockets until this time.
    frozen_until_ms: i64,
    unread: Vec<String>,
    waiting: Vec<String>,
    closed: Vec<String>,
    outage: Option<Fault>,
}

#[derive(Default)]
struct Disk {
    hangs_until_ms: i64,
    is_slow_until_ms: i64,
    /// The number of entries in the running sync, and when it began.
    sync: Option<(u64, i64)>,
}

impl Single {
    pub(super) fn new() -> Self {
        let (server, disk, [unread, waiting, closed]) = (SingleServer::new(), Disk::default(), Default::default());
        Self { server, now_ms: 0, disk, frozen_until_ms: 0, unread, waiting, closed, outage: None }
    }

    /// A sync commits only the entries that were there when it began.
    fn run_disk(&mut self) {
        let Self { server, disk, now_ms, .. } = self;
        if let Some((entries, began_ms)) = disk.sync {
            let takes_ms = if began_ms < disk.is_slow_until_ms { SLOW_SYNC_MS } else { 0 };
            if *now_ms < disk.hangs_until_ms.max(began_ms + takes_ms) {
                return;
            }
            server.journal.commit(entries);
            server.stage.engine.follow_commit();
        }

        let is_troubled = disk.sync.take().is_some() || *now_ms < disk.hangs_until_ms.max(disk.is_slow_until_ms);
        let entries = server.journal.last().index - server.journal.progress().committed().index;
        let is_healthy_again = *now_ms > disk.hangs_until_ms.max(disk.is_slow_until_ms) + SLOW_SYNC_MS;
        server.stall(is_troubled && !is_healthy_again);
        disk.sync = (server.is_stalled && entries > 0).then_some((entries, *now_ms));
    }
}

impl Host for Single {
    const FAILOVER_MS_MAX: i64 = 0;
    const LAST_RUN_MS: i64 = 80_000;

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn request(&mut self, connection: &str, text: &str) {
        self.unread.push(format!("{connection}: {text}"));
        if self.now_ms >= self.frozen_until_ms {
            self.unread.drain(..).for_each(|line| self.server.stage.play(&line));
        }
        self.waiting.push(connection.to_owned());
    }

    fn step(&mut self) -> Vec<(String, String)> {
        if self.now_ms < self.frozen_until_ms {
            self.now_ms += 100;
            self.server.machine.advance_us(100_000);
            return Vec::new();
        }
        self.unread.drain(..).for_each(|line| self.server.stage.play(&line));
        self.now_ms += 100;
        self.run_disk();
        self.server.pass(100);

        let mut replies = Vec::new();
        let stage = &mut self.server.stage;
        self.waiting.retain(|name| stage.next_reply(name).map(|reply| replies.push((name.clone(), reply))).is_none());
        replies
    }

    fn suffer(&mut self, fault: Fault) -> Outage {
        match fault.kind {
            Kind::DiskStall => self.stall(Stall { kind: StallKind::HangingDisk, ms: STALL_MS }),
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
            return Outage { stall_ms: STALL_MS - 3000, ..Outage::default() };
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
        self.disk = Disk::default();
    }

    fn stall(&mut self, Stall { kind, ms }: Stall) {
        let end_ms = self.now_ms + ms;
        match kind {
            StallKind::HangingDisk => self.disk.hangs_until_ms = end_ms,
            StallKind::SlowDisk => self.disk.is_slow_until_ms = end_ms,
            // The engine sees the same in both cases, and tells them apart only for the log.
            StallKind::Freeze | StallKind::SlowCommand => self.frozen_until_ms = end_ms,
        }
        self.server.is_stalled = matches!(kind, StallKind::HangingDisk | StallKind::SlowDisk);
    }

    fn crash(&mut self, down_ms: i64, keeps_unsynced: bool) {
        if keeps_unsynced {
            self.server.journal.commit_all();
        }
        self.closed.append(&mut self.waiting);
        self.unread.clear();

        (self.disk, self.frozen_until_ms) = (Disk::default(), 0);
        self.now_ms += down_ms;
        self.server.start_after(down_ms);
    }

    fn take_closed(&mut self) -> Vec<String> {
        std::mem::take(&mut self.closed)
    }
}

pub(super) struct Cluster {
    world: World,
    /// The node that has each request. As an agent does, a client leaves it when another one leads.
    waiting: Vec<(String, NodeId)>,
    closed: Vec<String>,
    /// A node whose engine runs a slow command, and until when. Its requests wait in their sockets.
    busy: (NodeId, i64),
    unread: Vec<(String, String)>,
    is_slow_until_ms: i64,
}

impl Cluster {
    /// The wall clocks of the nodes are right, and no clock drifts. A fault can change that.
    pub(super) fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        world.ids().into_iter().for_each(|id| world.set_clock_speed(id, 1.0));
        world.wait_for_leader(None);
        world.synchronize_wall_clocks();
        let (waiting, closed, unread) = Default::default();
        Self { world, waiting, closed, busy: (0, 0), unread, is_slow_until_ms: 0 }
    }
}

impl Host for Cluster {
    const FAILOVER_MS_MAX: i64 = CLOCK_STOP_MS;
    const LAST_RUN_MS: i64 = 15_000;

    fn now_ms(&self) -> i64 {
        self.world.now_us / 1000
    }

    fn request(&mut self, connection: &str, text: &str) {
        match self.world.leader() {
            Some(leader) if leader == self.busy.0 && self.now_ms() < self.busy.1 => {
                self.unread.push((connection.to_owned(), text.to_owned()));
            }
            Some(leader) => {
                self.world.request(leader, connection, text);
                self.waiting.push((connection.to_owned(), leader));
            }
            None => self.closed.push(connection.to_owned()),
        }
    }

    fn step(&mut self) -> Vec<(String, String)> {
        std::mem::take(&mut self.unread).iter().for_each(|(connection, text)| self.request(connection, text));
        if self.now_ms() < self.is_slow_until_ms && self.now_ms() % SLOW_SYNC_MS < 100 {
            self.world.ids().into_iter().for_each(|id| self.world.stall_disk(id, SLOW_SYNC_MS - 20));
        }
        self.world.pass(100);

        let (replies, leader) = (std::mem::take(&mut self.world.replies), self.world.leader());
        self.closed
            .extend(replies.iter().filter(|(_, reply)| reply.is_none()).map(|(connection, _)| connection.clone()));
        self.waiting.retain(|(connection, _)| replies.iter().all(|(replied, _)| replied != connection));
        let left = self.waiting.extract_if(.., |(_, node)| leader.is_some_and(|leader| leader != *node));
        self.closed.extend(left.map(|(connection, _)| connection));
        replies.into_iter().filter_map(|(connection, reply)| Some((connection, reply?))).collect()
    }

    fn suffer(&mut self, fault: Fault) -> Outage {
        let world = &mut self.world;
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
                return Outage { stall_ms: STALL_MS - 3000, ..failover };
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
        self.world.pass(down_ms);
    }

    fn stall(&mut self, Stall { kind, ms }: Stall) {
        let (all, leader, end_ms) = (self.world.ids(), self.world.wait_for_leader(None), self.now_ms() + ms);
        match kind {
            StallKind::HangingDisk => all.into_iter().for_each(|id| self.world.stall_disk(id, ms)),
            StallKind::SlowDisk => self.is_slow_until_ms = end_ms - SLOW_SYNC_MS,
            StallKind::Freeze if end_ms % 2 == 0 => self.world.pause(leader, ms),
            StallKind::Freeze => all.into_iter().for_each(|id| self.world.pause(id, ms)),
            StallKind::SlowCommand => {
                self.world.occupy_engine(leader, ms);
                self.busy = (leader, end_ms);
            }
        }
    }

    fn crash(&mut self, down_ms: i64, keeps_unsynced: bool) {
        let leader = self.world.leader().unwrap_or(1);
        self.world.end_process(leader, f64::from(keeps_unsynced));
        self.world.restart_after(leader, down_ms);
        self.busy = (0, 0);
    }

    fn take_closed(&mut self) -> Vec<String> {
        std::mem::take(&mut self.closed)
    }
}
