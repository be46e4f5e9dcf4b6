//! The requests of clients that look for the leader, and the replies. Fields and their order are those that clients
//! read.

use super::access::is_lookup;
use super::view::{Event, View};
use crate::REDIS_VERSION;
use crate::base::glob;
use crate::base::limits::SENTINEL_SUBSCRIPTIONS_MAX;
use crate::config::NodeAddress;
use crate::database::command::CommandError;
use crate::execution::engine::{BusyHandler, Flow, Handshake, ServerResult, refuse_http};
use crate::execution::session::Client;
use crate::node::cluster::operations::Operation;
use crate::protocol::reply::Sink;
use crate::protocol::resp::Encoder;
use crate::storage::journal::NodeId;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;

pub(in crate::node::cluster) const NO_SUCH_MASTER: CommandError =
    CommandError::Text("ERR No such master with that name");

/// A client of the Sentinel port.
pub(super) struct Subscriber {
    client: Client,
    /// `sentinel-open-lookup`.
    is_lookup_open: bool,
    channels: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
}

impl Subscriber {
    pub(super) fn new(client: Client, is_lookup_open: bool) -> Self {
        Self { client, is_lookup_open, channels: BTreeSet::new(), patterns: BTreeSet::new() }
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.client.authenticated
    }

    /// Whether the client has logged in, or needs no login for this request. AUTH, HELLO and QUIT run in any case.
    pub(super) fn may_send(&self, argv: &[&[u8]]) -> bool {
        self.client.authenticated || self.is_lookup_open && is_lookup(argv)
    }

    /// The operation that a request names, if the client may run it.
    pub(super) fn operation(
        &self,
        argv: &[&[u8]],
        handler: &BusyHandler,
    ) -> Option<Result<&'static Operation, CommandError>> {
        // Else `execute` asks for the password.
        let found = Operation::find(argv).filter(|_| self.client.authenticated)?;
        Some(
            found
                .and_then(|operation| handler.check_permission(&self.client, operation.permission).map(|()| operation)),
        )
    }

    /// Replies to one request.
    pub(super) fn execute(
        &mut self,
        argv: &[&[u8]],
        view: impl Fn() -> View,
        handler: &BusyHandler,
        reply: &mut Vec<u8>,
    ) -> Flow {
        let out = &mut Encoder::new(reply, self.client.resp3);
        self.run(argv, view, handler, out).unwrap_or_else(|error| {
            out.error(&error.wire_text());
            Flow::Next
        })
    }

    fn run(
        &mut self,
        argv: &[&[u8]],
        view: impl Fn() -> View,
        handler: &BusyHandler,
        out: &mut dyn Sink,
    ) -> ServerResult {
        if let Some(closed) = refuse_http(&self.client, argv) {
            return Ok(closed);
        }
        let name = argv[0].to_ascii_uppercase();
        if !self.may_send(argv) && !matches!(&*name, b"AUTH" | b"HELLO" | b"QUIT") {
            return Err(CommandError::Text("NOAUTH Authentication required."));
        }
        match (&*name, &argv[1..]) {
            (b"PING", message) => self.ping(message, out),
            (b"AUTH", [_, ..]) => {
                // Unlocked before `authenticate` locks it again: a writer that waits in between would block both.
                let users = Arc::clone(&handler.users.read());
                self.authenticate(Handshake::parse_auth(argv, &users)?, handler)?;
                out.status("OK");
            }
            (b"HELLO", _) => {
                let hello = Handshake::parse_hello(argv)?;
                self.authenticate(if self.is_lookup_open { hello.without_required_login() } else { hello }, handler)?;
                Handshake::write_hello_reply(&self.client, "sentinel", None, None, out);
            }
            (b"CLIENT", [word, ..]) => match &*word.to_ascii_uppercase() {
                b"CAPA" | b"SETINFO" | b"SETNAME" | b"TRACKING" => out.status("OK"),
                b"ID" => out.int(self.client.session.id as i64),
                _ => return Err(CommandError::unknown_subcommand(word, b"client")),
            },
            (b"ROLE", []) => {
                out.array(2);
                out.bulk(b"sentinel");
                out.array(1);
                out.bulk(view().options.name.as_bytes());
            }
            (b"INFO", _) => out.verbatim(b"txt", info(&view()).as_bytes()),
            (b"SENTINEL", [word, names @ ..]) => sentinel(word, names, &view(), out)?,
            (b"SUBSCRIBE" | b"PSUBSCRIBE", [_, ..]) | (b"UNSUBSCRIBE" | b"PUNSUBSCRIBE", _) => {
                self.subscribe(&name, &argv[1..], out)?;
            }
            (b"QUIT", _) => {
                out.status("OK");
                return Ok(Flow::Close);
            }
            (b"CLUSTER", words) => {
                let word = words.first().copied().unwrap_or_default();
                let known = b"'. The Sentinel port has CLUSTER INFO, NODES, MEET, FORGET and RESET";
                return Err(CommandError::quoting(&[b"ERR unknown subcommand '", word, known]));
            }
            _ => {
                let advice = b"' on the Sentinel port. Send commands for data to the `port` of any node";
                return Err(CommandError::quoting(&[b"ERR unknown command '", argv[0], advice]));
            }
        }
        Ok(Flow::Next)
    }

    fn authenticate(&mut self, handshake: Handshake<'_>, handler: &BusyHandler) -> Result<(), CommandError> {
        let users = Arc::clone(&handler.users.read());
        handshake.apply(&mut self.client, &users).inspect_err(|error| {
            let addr = self.client.session.info.lock().addr.clone();
            tracing::warn!(limited = true, "Refused a login from {addr} on the Sentinel port: {error}");
        })
    }

    fn is_subscribed(&self) -> bool {
        !self.channels.is_empty() || !self.patterns.is_empty()
    }

    fn ping(&self, message: &[&[u8]], out: &mut dyn Sink) {
        match message.first() {
            _ if self.is_subscribed() && !self.client.resp3 => {
                out.array(2);
                out.bulk(b"pong");
                out.bulk(message.first().unwrap_or(&&b""[..]));
            }
            Some(message) => out.bulk(message),
            None => out.status("PONG"),
        }
    }

    /// Changes the subscriptions. `name` is that of the command, in upper case.
    fn subscribe(&mut self, name: &[u8], args: &[&[u8]], out: &mut dyn Sink) -> Result<(), CommandError> {
        let other = if name.starts_with(b"P") { self.channels.len() } else { self.patterns.len() };
        let names = if name.starts_with(b"P") { &mut self.patterns } else { &mut self.channels };
        let subscribes = !name.ends_with(b"UNSUBSCRIBE");
        if subscribes && names.len() + args.len() > SENTINEL_SUBSCRIPTIONS_MAX {
            return Err(CommandError::Text("ERR too many subscriptions"));
        }
        let changed: Vec<Option<Vec<u8>>> = match args {
            [] if names.is_empty() => vec![None],
            [] => names.iter().cloned().map(Some).collect(),
            _ => args.iter().map(|arg| Some(arg.to_vec())).collect(),
        };
        for changed in changed {
            out.push(3);
            out.bulk(&name.to_ascii_lowercase());
            match changed {
                None => out.nil(),
                Some(changed) => {
                    out.bulk(&changed);
                    if subscribes {
                        names.insert(changed);
                    } else {
                        names.remove(&changed);
                    }
                }
            }
            out.int((names.len() + other) as i64);
        }
        Ok(())
    }

    /// Whether the client has subscribed to messages about nodes that fail or return.
    pub(super) fn follows_health(&self) -> bool {
        [b"+sdown".as_slice(), b"-sdown"].into_iter().any(|channel| {
            self.channels.contains(channel) || self.patterns.iter().any(|pattern| glob::matches(pattern, channel))
        })
    }

    /// Writes the messages that the client has subscribed to.
    pub(super) fn announce(&self, events: &[Event], reply: &mut Vec<u8>) {
        let out = &mut Encoder::new(reply, self.client.resp3);
        for (channel, message) in events {
            let mut write = |parts: &[&[u8]]| {
                out.push(parts.len());
                parts.iter().for_each(|part| out.bulk(part));
            };
            let (channel, message) = (channel.as_bytes(), message.as_bytes());
            if self.channels.contains(channel) {
                write(&[b"message", channel, message]);
            }
            for pattern in self.patterns.iter().filter(|pattern| glob::matches(pattern, channel)) {
                write(&[b"pmessage", pattern, channel, message]);
            }
        }
    }
}

/// SENTINEL. `names` are the arguments after the subcommand.
fn sentinel(word: &[u8], names: &[&[u8]], view: &View, out: &mut dyn Sink) -> Result<(), CommandError> {
    let subcommand = word.to_ascii_uppercase();
    let is_known = names == [view.options.name.as_bytes()];
    if !is_known && subcommand == b"GET-MASTER-ADDR-BY-NAME" {
        // The reply cannot say this.
        let name = &view.options.name;
        tracing::warn!(limited = true, "A client has asked for an unknown master. `sentinel-master-name` is {name}");
    }
    match &*subcommand {
        b"GET-MASTER-ADDR-BY-NAME" if !is_known => out.nil_array(),
        b"GET-MASTER-ADDR-BY-NAME" => {
            // Not nil, which means an unknown name: Predis asks the next Sentinel only after this error code.
            let (_, address) = view.leader().ok_or(CommandError::Text("IDONTKNOW This node knows no leader"))?;
            out.array(2);
            out.bulk(address.host.as_bytes());
            out.bulk(view.data_port(address).to_string().as_bytes());
        }
        b"MASTERS" => {
            let leader = view.leader();
            out.array(leader.iter().count());
            if let Some((node, address)) = leader {
                write_master(node, address, view, out);
            }
        }
        b"MYID" => out.bulk(id(view.own).as_bytes()),
        b"MASTER" | b"SENTINELS" | b"REPLICAS" | b"SLAVES" | b"CKQUORUM" if !is_known => return Err(NO_SUCH_MASTER),
        b"MASTER" => {
            let (node, address) = view.leader().ok_or(CommandError::Text("ERR No node leads the cluster"))?;
            write_master(node, address, view, out);
        }
        b"SENTINELS" => {
            out.array(view.others().count());
            for (node, address) in view.others() {
                let port = view.sentinel_port(address);
                let (name, flags) = (id(node), view.flags(node, "sentinel"));
                let address = [("ip", address.host.clone()), ("port", port.to_string())];
                write_fields(
                    &[&[("name", name.clone())], &address[..], &[("runid", name), ("flags", flags)]].concat(),
                    out,
                );
            }
        }
        b"REPLICAS" | b"SLAVES" => {
            out.array(view.replicas().count());
            view.replicas().for_each(|(node, address)| write_replica(node, address, view, out));
        }
        b"CKQUORUM" if view.leader().is_none() => {
            return Err(CommandError::Text("NOQUORUM No node leads the cluster"));
        }
        b"CKQUORUM" => out.status(&format!("OK A majority of {} nodes has elected a leader", view.members.len())),
        _ => return Err(CommandError::unknown_subcommand(word, b"sentinel")),
    }
    Ok(())
}

fn id(node: NodeId) -> String {
    format!("{node:016x}")
}

fn write_master(node: NodeId, address: &NodeAddress, view: &View, out: &mut dyn Sink) {
    let others = view.others().count();
    write_fields(
        &[
            ("name", view.options.name.clone()),
            ("ip", address.host.clone()),
            ("port", view.data_port(address).to_string()),
            ("runid", id(node)),
            ("flags", "master".to_owned()),
            ("config-epoch", view.leader.term.to_string()),
            ("num-slaves", view.replicas().count().to_string()),
            ("num-other-sentinels", others.to_string()),
            ("quorum", (view.members.len() / 2 + 1).to_string()),
        ],
        out,
    );
}

fn write_replica(node: NodeId, address: &NodeAddress, view: &View, out: &mut dyn Sink) {
    // During an election this is the last leader. Otherwise clients would close their connections to all followers.
    let master = view.members.get(&view.leader.node);
    let (port, down_ms) = (view.data_port(address), view.down.get(&node));
    let mut fields = vec![
        ("name", format!("{}:{port}", address.host)),
        ("ip", address.host.clone()),
        ("port", port.to_string()),
        ("runid", id(node)),
        ("flags", view.flags(node, "slave")),
        ("master-link-status", if master.is_some() && down_ms.is_none() { "ok" } else { "err" }.to_owned()),
        ("master-host", master.map_or("?", |master| &master.host).to_owned()),
        ("master-port", master.map_or(0, |master| view.data_port(master)).to_string()),
    ];
    // rueidis looks for this field, and not at the flags.
    fields.extend(down_ms.map(|ms| ("s-down-time", ms.to_string())));
    write_fields(&fields, out);
}

fn write_fields(fields: &[(&str, String)], out: &mut dyn Sink) {
    out.map(fields.len());
    for (name, value) in fields {
        out.bulk(name.as_bytes());
        out.bulk(value.as_bytes());
    }
}

fn info(view: &View) -> String {
    let (name, nodes, replicas) = (&view.options.name, view.members.len(), view.replicas().count());
    let (status, address) = match view.leader() {
        Some((_, leader)) => ("ok", format!("{}:{}", leader.host, view.data_port(leader))),
        None => ("odown", String::new()),
    };
    let mut text = format!(
        "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\n\
         master0:name={name},status={status},address={address},slaves={replicas},sentinels={nodes}\r\n\r\n# Cluster\r\n\
         cluster_node:{}\r\ncluster_term:{}\r\ncluster_leader:{}\r\n",
        id(view.own),
        view.leader.term,
        view.leader().map_or_else(String::new, |(node, _)| id(node)),
    );
    // Only the leader knows them.
    for (n, peer) in view.peers.iter().enumerate() {
        let state = if peer.is_online() { "online" } else { "offline" };
        let votes = if peer.votes { "yes" } else { "no" };
        let _ = write!(text, "cluster_peer{n}:id={},state={state},lag={},votes={votes}\r\n", id(peer.node), peer.lag);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::view::{NamedLeader, Options};
    use super::*;
    use crate::base::time::Millis;
    use crate::execution::session::{ClientInfo, Session};
    use crate::testing::transcript::Stage;

    fn address(node: NodeId) -> NodeAddress {
        NodeAddress::parse(&format!("10.0.0.{node}"), 6379, None).expect("an address")
    }

    /// Node 1 of three, while this node leads. Node 3 is down.
    fn view(leader: NodeId) -> View {
        let members = [1, 2, 3].map(|node| (node, address(node))).into();
        let leader = NamedLeader { node: leader, term: 7, is_current: leader > 0, is_suspected: false };
        let options =
            Options { name: "mymaster".to_owned(), sentinel_offset: 20_000, data_offset: 0, lists_followers: true };
        View { own: 1, members, leader, options, down: [(3, 1500)].into(), peers: Vec::new() }
    }

    fn subscriber() -> Subscriber {
        let session = Session::new(1, 0, Millis(0), ClientInfo::default());
        Subscriber::new(Client::new(session, true), false)
    }

    /// The reply in one line, without the lengths of texts.
    fn text(reply: &[u8]) -> String {
        let text = String::from_utf8_lossy(reply);
        text.split_terminator("\r\n").filter(|line| !line.starts_with('$')).collect::<Vec<_>>().join(" ")
    }

    /// Returns the reply to each request.
    fn ask(client: &mut Subscriber, view: &View, requests: &[&str]) -> Vec<String> {
        let handler = Stage::with_options(&["--requirepass", "secret"]).engine.busy_handler();
        let reply = |request: &&str| {
            let (argv, mut reply): (Vec<&[u8]>, _) = (request.split(' ').map(str::as_bytes).collect(), Vec::new());
            client.execute(&argv, || view.clone(), &handler, &mut reply);
            text(&reply)
        };
        requests.iter().map(reply).collect()
    }

    #[test]
    fn operations_need_the_right_to_the_command() {
        let options = ["--requirepass", "secret", "--user", "guest", "on", ">guest", "~*", "+@all", "-@admin"];
        let handler = Stage::with_options(&options).engine.busy_handler();
        let may_fail_over = |login: Option<&str>| {
            let session = Session::new(1, 0, Millis(0), ClientInfo::default());
            let mut client = Subscriber::new(Client::new(session, false), true);
            let login: Vec<&[u8]> = login.iter().flat_map(|login| login.split(' ')).map(str::as_bytes).collect();
            if !login.is_empty() {
                client.execute(&login, || view(2), &handler, &mut Vec::new());
            }
            client.operation(&[b"failover"], &handler).map(|found| found.map(drop).map_err(|error| error.to_string()))
        };
        assert_eq!(may_fail_over(None), None, "the client must log in");
        assert_eq!(may_fail_over(Some("AUTH secret")), Some(Ok(())));
        let refusal = "NOPERM this user has no permissions to run the 'failover' command".to_owned();
        assert_eq!(may_fail_over(Some("AUTH guest guest")), Some(Err(refusal)));
    }

    #[test]
    fn clients_find_the_leader_and_the_other_nodes() {
        let requests = [
            "sentinel get-master-addr-by-name mymaster",
            "SENTINEL MASTERS",
            "SENTINEL SENTINELS mymaster",
            "SENTINEL REPLICAS mymaster",
            "SENTINEL MASTER other",
            "ROLE",
            "CLUSTER SLOTS",
        ];
        let replies = [
            "*2 10.0.0.2 6379",
            "*1 *18 name mymaster ip 10.0.0.2 port 6379 runid 0000000000000002 flags master config-epoch 7 num-slaves 2 \
             num-other-sentinels 2 quorum 2",
            "*2 *10 name 0000000000000002 ip 10.0.0.2 port 26379 runid 0000000000000002 flags sentinel \
             *10 name 0000000000000003 ip 10.0.0.3 port 26379 runid 0000000000000003 \
             flags s_down,sentinel,disconnected",
            "*2 *16 name 10.0.0.1:6379 ip 10.0.0.1 port 6379 runid 0000000000000001 flags slave \
             master-link-status ok master-host 10.0.0.2 master-port 6379 \
             *18 name 10.0.0.3:6379 ip 10.0.0.3 port 6379 runid 0000000000000003 flags s_down,slave,disconnected \
             master-link-status err master-host 10.0.0.2 master-port 6379 s-down-time 1500",
            "-ERR No such master with that name",
            "*2 sentinel *1 mymaster",
            "-ERR unknown subcommand 'SLOTS'. The Sentinel port has CLUSTER INFO, NODES, MEET, FORGET and RESET",
        ];
        assert_eq!(ask(&mut subscriber(), &view(2), &requests), replies);
    }

    #[test]
    fn node_without_a_leader_names_none() {
        let requests = [
            "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster",
            "SENTINEL MASTERS",
            "SENTINEL MASTER mymaster",
            "SENTINEL CKQUORUM mymaster",
            "SENTINEL GET-MASTER-ADDR-BY-NAME other",
        ];
        let replies = [
            "-IDONTKNOW This node knows no leader",
            "*0",
            "-ERR No node leads the cluster",
            "-NOQUORUM No node leads the cluster",
            "*-1",
        ];
        assert_eq!(ask(&mut subscriber(), &view(0), &requests), replies);
    }

    #[test]
    fn subscribers_get_messages_about_a_new_leader() {
        let mut client = subscriber();
        let requests = ["SUBSCRIBE +switch-master other", "PSUBSCRIBE +sl*", "UNSUBSCRIBE other", "PING"];
        let replies = [
            "*3 subscribe +switch-master :1 *3 subscribe other :2",
            "*3 psubscribe +sl* :3",
            "*3 unsubscribe other :2",
            "*2 pong ",
        ];
        assert_eq!(ask(&mut client, &view(1), &requests), replies);
        let mut messages = Vec::new();
        client.announce(&view(2).switch_events(&address(1), &address(2)), &mut messages);
        assert_eq!(
            text(&messages),
            "*3 message +switch-master mymaster 10.0.0.1 6379 10.0.0.2 6379 \
             *4 pmessage +sl* +slave slave 10.0.0.1:6379 10.0.0.1 6379 @ mymaster 10.0.0.2 6379"
        );
    }

    #[test]
    fn client_must_log_in_if_the_server_has_a_password() {
        let mut client = subscriber();
        client.client.authenticated = false;
        let requests = ["SENTINEL MASTERS", "AUTH wrong", "HELLO 3 AUTH default secret", "SENTINEL MYID"];
        let replies = ask(&mut client, &view(1), &requests);
        assert_eq!(replies[0], "-NOAUTH Authentication required.");
        assert_eq!(replies[1], "-WRONGPASS invalid username-password pair or user is disabled.");
        assert!(replies[2].starts_with("%6 server redis") && replies[2].contains("mode sentinel"), "{}", replies[2]);
        assert_eq!(replies[3], "0000000000000001");
    }
}
