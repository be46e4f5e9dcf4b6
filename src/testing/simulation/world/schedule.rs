//! What a schedule can do with the servers and what is around them.

use super::{Event, Node, World};
use crate::storage::journal::{Entry, NodeId, Simulated};
use crate::storage::replication::{MemberChange, Members};
use crate::testing::transcript::split;
use rand::RngExt;

impl World {
    /// The leader, once all nodes that run can know it.
    pub(in crate::testing::simulation) fn leader(&self) -> Option<NodeId> {
        let leads = |node: &Node| node.server.as_ref().is_some_and(|server| server.stepper.status().accepts);
        let newest =
            |(_, node): &(&NodeId, &Node)| node.server.as_ref().map_or(0, |server| server.stepper.status().term);
        self.nodes.iter().filter(|(_, node)| leads(node)).max_by_key(newest).map(|(id, _)| *id)
    }

    /// Waits for a leader other than `old`.
    pub(in crate::testing::simulation) fn wait_for_leader(&mut self, old: Option<NodeId>) -> NodeId {
        for _ in 0..400 {
            if let Some(leader) = self.leader().filter(|leader| Some(*leader) != old) {
                return leader;
            }
            self.pass(10);
        }
        panic!("no leader is elected within 4 s");
    }

    /// Sends a request to a node.
    pub(in crate::testing::simulation) fn request(&mut self, node: NodeId, client: &str, text: &str) {
        self.add(100, Event::Request(node, client.to_owned(), text.to_owned()));
    }

    /// Sends a request to a node, and returns the reply; `None` if there is none within 2 s.
    pub(in crate::testing::simulation) fn ask(&mut self, node: NodeId, client: &str, text: &str) -> Option<String> {
        self.request(node, client, text);
        let end_us = self.now_us + 2_000_000;
        while self.now_us < end_us {
            self.run(end_us);
            if let Some(at) = self.replies.iter().position(|(receiver, _)| receiver == client) {
                return self.replies.swap_remove(at).1;
            }
            self.replies.clear();
        }
        None
    }

    /// Lets a node run its timers now. Otherwise they wait for its next event.
    pub(in crate::testing::simulation) fn wake(&mut self, id: NodeId) {
        self.add(0, Event::Wake(id));
    }

    /// Cuts a node off from all others.
    pub(in crate::testing::simulation) fn isolate(&mut self, id: NodeId) {
        self.cut.extend(self.nodes.keys().flat_map(|other| [(id, *other), (*other, id)]));
    }

    /// Sets the clocks of a node forward.
    pub(in crate::testing::simulation) fn skew_clock(&mut self, id: NodeId, ms: i64) {
        self.node(id).machine.advance_us(ms * 1000);
    }

    /// The clocks of a node run at this speed from now on.
    pub(in crate::testing::simulation) fn set_clock_speed(&mut self, id: NodeId, speed: f64) {
        self.advance_clock(id);
        self.node(id).speed = speed;
    }

    /// Ends partitions, and makes slow disks fast again.
    pub(in crate::testing::simulation) fn heal(&mut self) {
        self.cut.clear();
        self.slow_disks.clear();
    }

    /// Gives all nodes, which must run, the wall clock of node 1. Otherwise a reboot of all can seem to take an hour.
    pub(in crate::testing::simulation) fn synchronize_wall_clocks(&mut self) {
        let mut wall_us = |id| self.on_node(id, |stage| stage.clock.wall_us()).expect("the node runs");
        let behind_ms = [1, 2, 3].map(|id| (wall_us(1) - wall_us(id)) / 1000);
        (1..).zip(behind_ms).for_each(|(id, ms)| self.step_wall_clock(id, ms));
    }

    /// Steps the wall clock of a node, as NTP or an operator would. No effect on a node that does not run.
    pub(in crate::testing::simulation) fn step_wall_clock(&mut self, id: NodeId, ms: i64) {
        if let Some(server) = &self.node(id).server {
            server.stage.clock.step_wall_us(ms * 1000);
        }
    }

    /// The process of a node stands still, while its clocks run on.
    pub(in crate::testing::simulation) fn pause(&mut self, id: NodeId, ms: i64) {
        let end_us = self.now_us + ms * 1000;
        self.node(id).paused_until_us = end_us;
    }

    /// The disk of a node ends no operation for this time.
    pub(in crate::testing::simulation) fn stall_disk(&mut self, id: NodeId, ms: i64) {
        let end_us = self.now_us + ms * 1000;
        self.node(id).disk_stalled_until_us = end_us;
    }

    /// The process of a node ends. The nodes that it can reach notice that, one after the other.
    pub(in crate::testing::simulation) fn kill(&mut self, id: NodeId) {
        self.crash(id, 1.0);
        for other in self.ids() {
            let after_us = 3 * self.delay_us + self.random.random_range(600..=self.delay_us + 20_000);
            if other != id && !self.cut.contains(&(id, other)) {
                self.add(after_us, Event::Ended(other, id));
            }
        }
    }

    /// The highest term of a node that runs.
    pub(in crate::testing::simulation) fn term(&self) -> u64 {
        self.nodes.values().filter_map(|node| Some(node.server.as_ref()?.stepper.status().term)).max().unwrap_or(0)
    }

    /// The index of the last entry in the log of a node, committed or not.
    pub(in crate::testing::simulation) fn last_entry(&mut self, id: NodeId) -> u64 {
        self.server(id).stepper.status().last
    }

    pub(in crate::testing::simulation) fn sync_time_ms(&mut self, id: NodeId) -> u128 {
        self.server(id).stepper.handle().sync_time().as_millis()
    }

    /// The engine of a node runs a slow command. The other threads continue.
    pub(in crate::testing::simulation) fn occupy_engine(&mut self, id: NodeId, ms: i64) {
        let end_us = self.now_us + ms * 1000;
        self.server(id).engine_free_us = end_us;
    }

    /// The engine of a node gets a request, though it may not lead.
    pub(in crate::testing::simulation) fn execute_unasked(&mut self, id: NodeId, client: &str, text: &str) {
        let server = self.server(id);
        server.stage.send(client, split(text));
        server.waiting.push(client.to_owned());
        server.flush();
    }

    /// Makes a node compact its log with its next tick.
    pub(in crate::testing::simulation) fn compact(&mut self, id: NodeId) {
        let server = self.server(id);
        server.stage.engine.schedule_compaction();
    }

    /// The engine of a node appends the entry of a command that it began long ago.
    pub(in crate::testing::simulation) fn append_late(&mut self, id: NodeId, text: &str) {
        let server = self.server(id);
        let engine = &mut server.stage.engine;
        let mut entry = Entry { at: engine.clock().now(), ..Entry::default() };
        let argv = split(text);
        entry.effects.push(0, &argv.iter().map(Vec::as_slice).collect::<Vec<_>>());
        engine.journal_mut().append(&entry);
        engine.journal_flush().expect("it has a log")(None);
    }

    /// The machine of a node loses power. Each sector that was not synced is kept with a chance of `kept`.
    pub(in crate::testing::simulation) fn crash(&mut self, id: NodeId, kept: f64) {
        let has_run = self.node(id).server.is_some();
        self.end_process(id, kept);
        if has_run {
            self.node(id).machine.reboot(0);
        }
    }

    /// Like [`World::crash`], but the clocks of the machine run on.
    pub(in crate::testing::simulation) fn end_process(&mut self, id: NodeId, kept: f64) {
        self.advance_clock(id);
        let random = &mut self.random;
        let node = self.nodes.get_mut(&id).expect("a node of the cluster");
        node.disk = node.disk.after_power_failure(random, kept);
        let Some(server) = node.server.take() else { return };
        self.reset_connections(id);
        for client in server.waiting {
            self.add(300, Event::Reply(client, None));
        }
    }

    /// The machine of a node loses power during an operation of its disk, and starts again.
    pub(in crate::testing::simulation) fn crash_after_operations(&mut self, id: NodeId, operations: u64) {
        self.node(id).disk.fail_after(operations);
    }

    /// The disk of a node has failed, because the machine loses power.
    pub(super) fn lose_power(&mut self, id: NodeId) {
        let kept = self.random.random_range(0.0..=1.0);
        self.crash(id, kept);
        self.restart_after(id, 100);
    }

    /// Starts a crashed node again.
    pub(in crate::testing::simulation) fn restart_after(&mut self, id: NodeId, ms: i64) {
        self.add(ms * 1000, Event::Restart(id));
    }

    /// Has node 1 start with the data of a single server. They count as the first entry.
    pub(in crate::testing::simulation) fn found_with(&mut self, disk: Simulated) {
        self.set_disk(1, disk);
        self.committed.push((1, 0));
    }

    /// Replaces the disk of a node that does not run.
    pub(in crate::testing::simulation) fn set_disk(&mut self, id: NodeId, disk: Simulated) {
        self.node(id).disk = disk;
    }

    /// A copy of what the disk of a node has synced.
    pub(in crate::testing::simulation) fn copy_disk(&mut self, id: NodeId) -> Simulated {
        self.nodes[&id].disk.after_power_failure(&mut self.random, 0.0)
    }

    /// Starts a node again, with an older copy of its disk.
    pub(in crate::testing::simulation) fn restore_disk(&mut self, id: NodeId, copy: Simulated) {
        self.crash(id, 1.0);
        self.set_disk(id, copy);
        self.older_copies.insert(id);
        self.restart_after(id, 0);
    }

    /// The disk of a node has space for so many more bytes; `None` for any number.
    pub(in crate::testing::simulation) fn set_free_bytes(&mut self, id: NodeId, bytes: Option<usize>) {
        let disk = &self.node(id).disk;
        disk.set_capacity(bytes.map(|bytes| disk.used() + bytes));
    }

    /// See [`Simulated::remove_spare_files`].
    pub(in crate::testing::simulation) fn remove_spare_files(&mut self, id: NodeId) {
        self.node(id).disk.remove_spare_files();
    }

    /// Whether the disk of a node has no space even for writes to reserved files, like one that copies on write.
    pub(in crate::testing::simulation) fn set_disk_full(&mut self, id: NodeId, is_full: bool) {
        self.node(id).disk.full_after(is_full.then_some(0));
    }

    /// The ids of all nodes.
    pub(in crate::testing::simulation) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Starts another node with an empty disk.
    pub(in crate::testing::simulation) fn add_node(&mut self, id: NodeId) {
        let node = Node::new(&mut self.random, self.now_us);
        assert!(self.nodes.insert(id, node).is_none(), "each node has an id of its own");
        self.add(0, Event::Restart(id));
    }

    /// A node is lost for good, with its disk.
    pub(in crate::testing::simulation) fn destroy(&mut self, id: NodeId) {
        self.crash(id, 0.0);
        self.nodes.remove(&id);
    }

    /// The messages of a node that have not arrived yet are lost.
    pub(in crate::testing::simulation) fn lose_messages(&mut self, id: NodeId) {
        self.events.retain(|_, event| !matches!(event, Event::Message(from, ..) if *from == id));
    }

    /// Asks the leader, if there is one, for a change of the members.
    pub(in crate::testing::simulation) fn change_members(&mut self, change: MemberChange) {
        if let Some(leader) = self.leader() {
            self.node(leader).server.as_ref().expect("it runs").stepper.change_members(change);
            self.start_task(leader);
        }
    }

    /// The members that the leader knows.
    pub(in crate::testing::simulation) fn members(&self) -> Option<Members> {
        let server = self.nodes[&self.leader()?].server.as_ref()?;
        Some(Members::clone(&server.stepper.members()))
    }

    /// The voters that a node counts.
    pub(in crate::testing::simulation) fn voters_of(&mut self, id: NodeId) -> Vec<NodeId> {
        self.server(id).stepper.members().voters.keys().copied().collect()
    }

    /// Whether all voters run and know that they are the members.
    pub(in crate::testing::simulation) fn all_know(&self, members: &Members) -> bool {
        let servers = members.voters.keys().map(|id| self.nodes.get(id).and_then(|node| node.server.as_ref()));
        servers.into_iter().all(|server| server.is_some_and(|server| *server.stepper.members() == *members))
    }

    /// Changes the members of the cluster, and waits until exactly these vote.
    pub(in crate::testing::simulation) fn wait_for_voters(&mut self, change: &MemberChange, voters: &[NodeId]) {
        for _ in 0..50 {
            if self.members().is_some_and(|members| members.voters.keys().eq(voters)) {
                return;
            }
            self.change_members(change.clone());
            self.pass(100);
        }
        panic!("{voters:?} do not become the voters within 5 s");
    }

    /// In how many terms a node has led.
    pub(in crate::testing::simulation) fn terms(&self) -> usize {
        self.leaders.len()
    }

    /// The number of entries that the cluster has committed.
    pub(in crate::testing::simulation) fn entries(&self) -> usize {
        self.committed.len()
    }

    /// Cuts a follower off until the leader has removed entries that it lacks. Returns the leader and the follower.
    pub(in crate::testing::simulation) fn strand_follower(&mut self) -> (NodeId, NodeId) {
        let leader = self.wait_for_leader(None);
        let follower = leader % 3 + 1;
        self.isolate(follower);
        for n in 0..20 {
            assert_eq!(self.ask(leader, "writer", &format!("SET key{n} value")).as_deref(), Some("+OK"));
        }
        self.request(leader, "writer", "BGREWRITEAOF");
        self.pass(500);
        self.cut.clear();
        (leader, follower)
    }

    /// Makes a follower receive a snapshot of the leader instead of the entries that it lacks.
    pub(in crate::testing::simulation) fn send_snapshot(&mut self) {
        let (leader, _) = self.strand_follower();
        self.pass(3_000);
        assert_eq!(self.ask(leader, "b", "SET key value").as_deref(), Some("+OK"));
        self.pass(500);
        assert!(self.snapshots_installed > 0);
        self.assert_converged();
    }

    /// Waits until a node has all entries on its disk.
    pub(in crate::testing::simulation) fn wait_for_entries(&mut self, id: NodeId) {
        for _ in 0..4_000 {
            let server = self.nodes[&id].server.as_ref().expect("it runs");
            let status = server.stepper.status();
            if status.committed.min(status.durable) == self.committed.len() as u64 {
                return;
            }
            self.pass(1);
        }
        panic!("node {id} gets no entries within 4 s");
    }

    /// All nodes run, and have the same State.
    pub(in crate::testing::simulation) fn assert_converged(&mut self) {
        let mut states = Vec::new();
        for (id, node) in &self.nodes {
            let server = node.server.as_ref().unwrap_or_else(|| panic!("node {id} does not run"));
            assert_eq!(server.stepper.status().committed, self.committed.len() as u64, "node {id} is behind");
            states.push(server.stage.engine.state());
        }
        assert!(states.windows(2).all(|pair| pair[0] == pair[1]), "the nodes have different States");
    }
}
