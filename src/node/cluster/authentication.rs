//! Two nodes prove to each other that they know the shared secret, without sending it.
//!
//! ```text
//! client  greeting: protocol version, own id, cluster, nonce
//! server  greeting
//! client  proof, and the purpose of the connection
//! server  proof
//! ```
//!
//! A proof is an HMAC-SHA256 of the role of its sender, of both greetings, of the TLS session and of the purpose. The
//! roles differ, and a node never sends a proof to itself, so an attacker cannot use a node to answer the challenge of
//! another one. The client proves the secret first: a stranger who connects learns nothing that depends on it.
//!
//! The nonce begins with a marker, the feature levels of its sender, and its [`ProcessId`]. The last 16 bytes are
//! random.
//!
//! This module has no sockets.

use super::{ClientOrigin, ConnectionKind};
use crate::storage::journal::NodeId;
use crate::storage::replication::{FeatureLevel, LevelSupport};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// The version of the handshake. Feature levels decide what follows it.
const VERSION: u16 = 1;
const MAGIC: &[u8; 8] = b"holdfast";
/// Begins a nonce that contains a feature level.
const LEVEL_MARKER: &[u8; 8] = b"features";
const GREETING_BYTES: usize = 8 + 2 + 8 + 16 + 32;
const PROOF_BYTES: usize = 32;
/// No message of the handshake is longer.
pub(super) const MESSAGE_BYTES_MAX: usize = 512;

/// Identifies a cluster: a hash of its membership. Zero if a node belongs to none.
pub(super) type ClusterId = [u8; 16];
pub(super) type Nonce = [u8; 32];
/// A number that a node draws at each start.
pub(super) type ProcessId = u32;

/// Why a handshake failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("it is no node of holdfast. Check the cluster ports in `cluster-nodes`, and `tls-cluster`")]
    Stranger,
    #[error("it uses version {0} of the cluster protocol, and this node uses version {VERSION}. Upgrade this node")]
    Version(u16),
    #[error(
        "its version supports only feature level {supported}, and the cluster needs level {level}. {}",
        upgrade_step(*.supported)
    )]
    TooOld { supported: FeatureLevel, level: FeatureLevel },
    /// The address leads to this node itself.
    #[error("it is this node")]
    Own,
    #[error("it has the id of this node, so one of the two uses a copy of the other's files. Stop the copy")]
    SameId,
    #[error("another node has its address. Check DNS. If that node replaces it, run `holdfast members add`")]
    OtherNode,
    #[error("it belongs to another cluster. Check DNS, and `cluster-nodes` on both nodes")]
    OtherCluster,
    #[error("it has another `masterauth`. Give all nodes the same one")]
    Secret,
}

/// What the operator must do about a node that is too old, and supports this level.
fn upgrade_step(supported: FeatureLevel) -> &'static str {
    if supported >= FeatureLevel::MINIMUM {
        return "Upgrade it";
    }
    "A rolling upgrade works only from version 0.12.0: stop all nodes, and start each with the new version"
}

/// What a node says first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Greeting {
    pub(super) node: NodeId,
    pub(super) cluster: ClusterId,
    /// New for each connection.
    pub(super) nonce: Nonce,
}

impl Greeting {
    /// The greeting of this program. The end of `nonce` must be random.
    pub(super) fn new(
        node: NodeId,
        cluster: ClusterId,
        support: LevelSupport,
        process: ProcessId,
        mut nonce: Nonce,
    ) -> Self {
        let levels = [support.supported.0, support.allowed.0].map(u16::to_le_bytes);
        let start = [LEVEL_MARKER, levels.as_flattened(), &process.to_le_bytes()].concat();
        nonce[..start.len()].copy_from_slice(&start);
        Self { node, cluster, nonce }
    }

    /// The levels of the sender; zeros if its version is too old to state them.
    pub(super) fn support(&self) -> LevelSupport {
        let Some(levels) = self.nonce.strip_prefix(LEVEL_MARKER) else { return LevelSupport::default() };
        let level = |at: usize| FeatureLevel(u16::from_le_bytes([levels[at], levels[at + 1]]));
        LevelSupport { supported: level(0), allowed: level(2) }
    }

    pub(super) fn process(&self) -> ProcessId {
        let bytes = self.nonce[LEVEL_MARKER.len() + 2 * size_of::<FeatureLevel>()..].first_chunk();
        ProcessId::from_le_bytes(*bytes.expect("a nonce has 32 bytes"))
    }

    /// Refuses a sender that is too old for a cluster with this level.
    pub(super) fn check_level(&self, level: FeatureLevel) -> Result<(), Refusal> {
        let supported = self.support().supported;
        if supported < level { Err(Refusal::TooOld { supported, level }) } else { Ok(()) }
    }

    /// What a node gets instead of a greeting if it is too old for this level. Each version then logs that the other
    /// side uses a later version of the protocol.
    pub(super) fn of_later_version(level: FeatureLevel) -> Vec<u8> {
        [&MAGIC[..], &(VERSION + level.0).to_le_bytes()].concat()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let numbers = [&VERSION.to_le_bytes()[..], &self.node.to_le_bytes()];
        [&MAGIC[..], numbers[0], numbers[1], &self.cluster, &self.nonce].concat()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Refusal> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(Refusal::Stranger)?;
        let (version, rest) = rest.split_first_chunk().ok_or(Refusal::Stranger)?;
        // Checked first, because later versions may have longer greetings.
        match u16::from_le_bytes(*version) {
            VERSION if bytes.len() == GREETING_BYTES => {}
            VERSION => return Err(Refusal::Stranger),
            other => return Err(Refusal::Version(other)),
        }
        let (node, rest) = rest.split_first_chunk().ok_or(Refusal::Stranger)?;
        let (cluster, rest) = rest.split_first_chunk().ok_or(Refusal::Stranger)?;
        let nonce = rest.try_into().map_err(|_| Refusal::Stranger)?;
        Ok(Self { node: u64::from_le_bytes(*node), cluster: *cluster, nonce })
    }
}

/// The side that sends a proof.
#[derive(Debug, Clone, Copy)]
enum Role {
    Client = 1,
    Server = 2,
}

/// The greetings of both sides.
#[derive(Debug, Clone)]
pub(super) struct Greetings {
    pub(super) client: Greeting,
    pub(super) server: Greeting,
    /// The key of the TLS session; zero without TLS. So an attacker between the nodes cannot relay their proofs.
    pub(super) session_key: [u8; 32],
}

impl Greetings {
    /// The client has received the greeting of the server. `expected` is the node that it wants to reach, if it knows.
    pub(super) fn of_client(client: Greeting, received: &[u8], expected: Option<NodeId>) -> Result<Self, Refusal> {
        let server = Greeting::decode(received)?;
        if server.node == client.node {
            return Err(if server.process() == client.process() { Refusal::Own } else { Refusal::SameId });
        }
        if expected.is_some_and(|node| node != server.node) {
            return Err(Refusal::OtherNode);
        }
        Ok(Self { client, server, session_key: [0; 32] })
    }

    /// The server has received the greeting of the client.
    pub(super) fn of_server(server: Greeting, received: &[u8]) -> Result<Self, Refusal> {
        let client = Greeting::decode(received)?;
        if client.node == server.node { Err(Refusal::Own) } else { Ok(Self { client, server, session_key: [0; 32] }) }
    }

    fn mac(&self, secret: &[u8], role: Role, purpose: &[u8]) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(secret).expect("a key has any length");
        // The greetings have a fixed length, so different messages never have the same text.
        mac.chain_update([role as u8])
            .chain_update(self.client.encode())
            .chain_update(self.server.encode())
            .chain_update(self.session_key)
            .chain_update(purpose)
    }

    /// What the client sends, and what it expects then.
    pub(super) fn prove(&self, secret: &[u8], purpose: &ConnectionKind) -> Result<(Vec<u8>, ExpectedProof), Refusal> {
        self.check_cluster(purpose)?;
        let purpose = encode_purpose(purpose);
        let mut message = self.mac(secret, Role::Client, &purpose).finalize().into_bytes().to_vec();
        message.extend(&purpose);
        Ok((message, ExpectedProof(self.mac(secret, Role::Server, &purpose))))
    }

    /// The purpose of the connection, and the proof that the server sends, if `message` proves that the client knows
    /// the secret.
    pub(super) fn accept(&self, secret: &[u8], message: &[u8]) -> Result<(ConnectionKind, Vec<u8>), Refusal> {
        let (proof, purpose) = message.split_at_checked(PROOF_BYTES).ok_or(Refusal::Stranger)?;
        self.mac(secret, Role::Client, purpose).verify_slice(proof).map_err(|_| Refusal::Secret)?;
        let proof = self.mac(secret, Role::Server, purpose).finalize().into_bytes().to_vec();
        let purpose = decode_purpose(purpose).ok_or(Refusal::Stranger)?;
        self.check_cluster(&purpose)?;
        Ok((purpose, proof))
    }

    /// Nodes of different clusters only tell each other about their clusters.
    fn check_cluster(&self, purpose: &ConnectionKind) -> Result<(), Refusal> {
        let is_same = self.client.cluster == self.server.cluster && self.client.cluster != ClusterId::default();
        if is_same || matches!(purpose, ConnectionKind::Bootstrap) { Ok(()) } else { Err(Refusal::OtherCluster) }
    }
}

/// The proof that a client expects from the server.
pub(super) struct ExpectedProof(Hmac<Sha256>);

impl ExpectedProof {
    pub(super) fn check(self, proof: &[u8]) -> Result<(), Refusal> {
        self.0.verify_slice(proof).map_err(|_| Refusal::Secret)
    }
}

pub(super) fn encode_purpose(purpose: &ConnectionKind) -> Vec<u8> {
    match purpose {
        ConnectionKind::Messages => vec![0],
        ConnectionKind::Bootstrap => vec![1],
        ConnectionKind::Client(origin) | ConnectionKind::Resume(origin) => {
            let kind = if matches!(purpose, ConnectionKind::Client(_)) { 2 } else { 6 };
            let mut bytes = vec![kind, u8::from(origin.is_tls)];
            bytes.extend(origin.addr.as_bytes());
            bytes.push(0);
            bytes.extend(origin.laddr.as_bytes());
            bytes
        }
        ConnectionKind::Operation => vec![3],
        ConnectionKind::Probe => vec![4],
        ConnectionKind::Announcement => vec![5],
        ConnectionKind::Reports => vec![7],
        ConnectionKind::Channels => vec![8],
        ConnectionKind::Save => vec![9],
    }
}

pub(super) fn decode_purpose(bytes: &[u8]) -> Option<ConnectionKind> {
    match bytes {
        [0] => Some(ConnectionKind::Messages),
        [1] => Some(ConnectionKind::Bootstrap),
        [3] => Some(ConnectionKind::Operation),
        [4] => Some(ConnectionKind::Probe),
        [5] => Some(ConnectionKind::Announcement),
        [7] => Some(ConnectionKind::Reports),
        [8] => Some(ConnectionKind::Channels),
        [9] => Some(ConnectionKind::Save),
        [kind @ (2 | 6), is_tls, addresses @ ..] => {
            let (addr, laddr) = std::str::from_utf8(addresses).ok()?.split_once('\0')?;
            let (addr, laddr) = (addr.to_owned(), laddr.to_owned());
            let origin = ClientOrigin { addr, laddr, is_tls: *is_tls != 0 };
            Some(if *kind == 2 { ConnectionKind::Client(origin) } else { ConnectionKind::Resume(origin) })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = [7; 16];

    fn greeting(node: NodeId, nonce: u8) -> Greeting {
        Greeting { node, cluster: CLUSTER, nonce: [nonce; 32] }
    }

    /// The greetings of a connection from node `client` to node `server`, as each side knows them.
    fn greet(client: &Greeting, server: &Greeting) -> (Greetings, Greetings) {
        let on_server = Greetings::of_server(server.clone(), &client.encode()).expect("a greeting");
        let on_client = Greetings::of_client(client.clone(), &server.encode(), None).expect("a greeting");
        (on_client, on_server)
    }

    #[test]
    fn two_nodes_with_the_same_secret_accept_each_other() {
        let origin = ClientOrigin { addr: "10.0.0.9:5000".to_owned(), laddr: "10.0.0.1:6379".to_owned(), is_tls: true };
        let others = [
            ConnectionKind::Messages,
            ConnectionKind::Bootstrap,
            ConnectionKind::Operation,
            ConnectionKind::Probe,
            ConnectionKind::Reports,
        ];
        for purpose in others.into_iter().chain([ConnectionKind::Client(origin)]) {
            let (client, server) = greet(&greeting(1, 1), &greeting(2, 2));
            let (message, expected) = client.prove(b"secret", &purpose).expect("one cluster");
            let (found, answer) = server.accept(b"secret", &message).expect("a proof");
            assert_eq!((found, expected.check(&answer)), (purpose, Ok(())));
        }
    }

    #[test]
    fn both_sides_learn_the_level_of_the_other() {
        let held = LevelSupport::up_to(Some(9));
        let (on_client, on_server) = greet(&Greeting::new(1, CLUSTER, held, 5, [1; 32]), &greeting(2, 2));
        assert_eq!((on_server.client.support(), on_client.server.support()), (held, LevelSupport::default()));
    }

    #[test]
    fn handshakes_keep_their_bytes() {
        let mut purposes = Vec::new();
        for messages in crate::testing::transcript::recorded_messages("handshake") {
            let [client, server] = [0, 1].map(|nth| Greeting::decode(&messages[nth]).expect("a greeting"));
            let (on_client, on_server) = greet(&client, &server);
            let (purpose, answer) = on_server.accept(b"secret", &messages[2]).expect("a proof");
            let (proof, _) = on_client.prove(b"secret", &purpose).expect("one cluster");
            assert_eq!(messages, [client.encode(), server.encode(), proof, answer]);
            purposes.push(purpose);
        }
        use ConnectionKind::{Bootstrap, Client, Messages, Operation, Probe};
        assert!(matches!(purposes[..], [Messages, Bootstrap, Client(_), Operation, Probe]), "{purposes:?}");
    }

    #[test]
    fn node_that_is_too_old_is_refused_with_the_step_that_helps() {
        let of_level = |level| {
            let support = LevelSupport { supported: FeatureLevel(level), allowed: FeatureLevel(level) };
            Greeting::new(1, CLUSTER, support, 5, [1; 32])
        };
        for old in [greeting(1, 1), of_level(11)] {
            let refusal = old.check_level(FeatureLevel::MINIMUM).expect_err("too old").to_string();
            assert!(refusal.ends_with("stop all nodes, and start each with the new version"), "{refusal}");
        }
        assert_eq!(of_level(12).check_level(FeatureLevel::MINIMUM), Ok(()));
        let refusal = of_level(12).check_level(FeatureLevel::THIRTEEN).expect_err("too old").to_string();
        assert_eq!(refusal, "its version supports only feature level 12, and the cluster needs level 13. Upgrade it");
    }

    #[test]
    fn neither_side_accepts_another_secret() {
        let (client, server) = greet(&greeting(1, 1), &greeting(2, 2));
        let (message, expected) = client.prove(b"secret", &ConnectionKind::Messages).expect("one cluster");
        assert_eq!(server.accept(b"Secret", &message), Err(Refusal::Secret));
        assert_eq!(server.accept(b"", &message), Err(Refusal::Secret));
        let (_, answer) = server.accept(b"secret", &message).expect("a proof");
        let (_, other) = client.prove(b"Secret", &ConnectionKind::Messages).expect("one cluster");
        assert_eq!((other.check(&answer), expected.check(&[])), (Err(Refusal::Secret), Err(Refusal::Secret)));
    }

    #[test]
    fn no_message_of_a_handshake_is_valid_elsewhere() {
        let (client, server) = greet(&greeting(1, 1), &greeting(2, 2));
        let (message, expected) = client.prove(b"secret", &ConnectionKind::Messages).expect("one cluster");
        let (_, answer) = server.accept(b"secret", &message).expect("a proof");
        // Replayed on a later connection, which has another nonce.
        let (_, later) = greet(&greeting(1, 1), &greeting(2, 3));
        assert_eq!(later.accept(b"secret", &message), Err(Refusal::Secret));
        // Sent back to the side that has made it.
        assert_eq!(expected.check(&message[..PROOF_BYTES]), Err(Refusal::Secret));
        let (_, reverse) = greet(&greeting(2, 2), &greeting(1, 1));
        for proof in [&message[..], &[&answer[..], &[0]].concat()] {
            assert_eq!(reverse.accept(b"secret", proof), Err(Refusal::Secret));
        }
        // Relayed by an attacker who has a TLS session with each side.
        let other_session = Greetings { session_key: [1; 32], ..server.clone() };
        assert_eq!(other_session.accept(b"secret", &message), Err(Refusal::Secret));
        // With another purpose.
        let changed = [&message[..PROOF_BYTES], &[1]].concat();
        assert_eq!(server.accept(b"secret", &changed), Err(Refusal::Secret));
    }

    #[test]
    fn node_proves_nothing_to_itself() {
        let own = greeting(1, 1);
        assert_eq!(Greetings::of_client(own.clone(), &own.encode(), None).err(), Some(Refusal::Own));
        assert_eq!(Greetings::of_client(own.clone(), &greeting(1, 9).encode(), None).err(), Some(Refusal::SameId));
        assert_eq!(Greetings::of_server(own, &greeting(1, 9).encode()).err(), Some(Refusal::Own));
    }

    #[test]
    fn messages_stay_within_one_cluster() {
        let none = ClusterId::default();
        for (own, other) in [(CLUSTER, [8; 16]), (CLUSTER, none), (none, none)] {
            let (client, server) =
                greet(&Greeting { cluster: own, ..greeting(1, 1) }, &Greeting { cluster: other, ..greeting(2, 2) });
            assert_eq!(client.prove(b"", &ConnectionKind::Messages).err(), Some(Refusal::OtherCluster));
            let forged = client.mac(b"", Role::Client, &[0]).finalize().into_bytes();
            assert_eq!(server.accept(b"", &[&forged[..], &[0]].concat()), Err(Refusal::OtherCluster));
            assert!(client.prove(b"", &ConnectionKind::Bootstrap).is_ok());
        }
    }

    #[test]
    fn greetings_of_strangers_are_refused() {
        let (own, good) = (greeting(1, 1), greeting(2, 2).encode());
        let refusal = |bytes: &[u8]| Greetings::of_server(own.clone(), bytes).err();
        for length in 0..good.len() {
            assert_eq!(refusal(&good[..length]), Some(Refusal::Stranger));
        }
        assert_eq!(refusal(b"GET / HTTP/1.1\r\n\r\n"), Some(Refusal::Stranger));
        assert_eq!(refusal(&[&good[..8], &[9, 0], &good[10..]].concat()), Some(Refusal::Version(9)));
        assert_eq!(Greetings::of_client(own, &good, Some(3)).err(), Some(Refusal::OtherNode));
    }
}
