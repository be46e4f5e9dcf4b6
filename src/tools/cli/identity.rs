//! Tells whether the addresses of a client lead to the same locks. A server that does not say who it is matches every
//! other one.

use super::address::Address;
use super::client::is_temporary;
use super::connection::{Connection, Failure};
use super::entry::Entry;
use super::status::text;
use crate::base::limits::CLI_SURVEY_TIME;
use crate::execution::status::info_field;
use crate::node::net::tls::Connector;
use parking_lot::Mutex;
use redis_protocol::resp2::types::OwnedFrame;
use tokio::task::JoinSet;
use tokio::time::timeout;

#[derive(Default)]
pub(super) struct Identity {
    /// The ids of the cluster and its nodes, or of the process of a single server. Empty if they are unknown.
    ids: Vec<String>,
    pub(super) is_leader: bool,
}

impl Identity {
    pub(super) async fn ask(connection: &mut Connection) -> Result<Self, Failure> {
        if let Some(hello) = try_call(connection, &["HELLO", "2", "WITHIDS"]).await?.as_ref().and_then(Entry::of) {
            let ids = hello.text("ids").unwrap_or_default().split_whitespace().map(str::to_owned).collect();
            return Ok(Self { ids, is_leader: hello.bytes("role") == Some(b"master") });
        }

        // `holdfast audit` also connects to Redis, which has only the id of its process.
        let info = try_call(connection, &["INFO", "server"]).await?.map(|info| text(&info)).unwrap_or_default();
        Ok(Self { ids: Vec::from_iter(info_field(&info, "run_id").map(str::to_owned)), is_leader: false })
    }

    fn overlaps(&self, ids: &[String]) -> bool {
        self.ids.iter().any(|id| ids.contains(id))
    }
}

/// `None` if the server does not know the request, or does not allow it.
async fn try_call(connection: &mut Connection, words: &[&str]) -> Result<Option<OwnedFrame>, Failure> {
    match connection.call(&words.iter().copied().map(Vec::from).collect::<Vec<_>>()).await {
        Err(Failure::Refused(error)) if !is_temporary(&error) => Ok(None),
        reply => reply.map(Some),
    }
}

/// The cluster of a client: that of the first address that has answered. Each new connection must show its ids, because
/// another server may have taken over an address.
pub(super) struct OwnCluster {
    listed: Vec<Address>,
    tls: Option<Connector>,
    /// The ids, and the address that has last reported them.
    known: Mutex<Option<(Vec<String>, Address)>>,
}

impl OwnCluster {
    pub(super) fn new(addresses: &[Address], tls: Option<Connector>) -> Self {
        let distinct = addresses.iter().enumerate().filter(|(at, address)| !addresses[..*at].contains(address));
        Self { listed: distinct.map(|(_, address)| address.clone()).collect(), tls, known: Mutex::default() }
    }

    /// If the address belongs to another cluster, fails with the one that has last belonged to the own cluster.
    pub(super) fn compare(&self, address: &Address, identity: &Identity) -> Result<(), Box<Address>> {
        if identity.ids.is_empty() {
            return Ok(());
        }
        let mut known = self.known.lock();
        if let Some((_, own)) = known.as_ref().filter(|(ids, _)| !identity.overlaps(ids)) {
            return Err(Box::new(own.clone()));
        }
        *known = Some((identity.ids.clone(), address.clone()));
        Ok(())
    }

    /// Like [`OwnCluster::compare`], but follows a cluster that was replaced, as by a restore.
    pub(super) async fn admit(&self, address: &Address, identity: &Identity) -> Result<(), Failure> {
        if self.compare(address, identity).is_err() && self.is_replaced_by(identity).await {
            *self.known.lock() = Some((identity.ids.clone(), address.clone()));
        }
        self.compare(address, identity).map_err(|own| {
            let problem = if *own == *address {
                format!("{address} now belongs to another cluster, which grants its own locks")
            } else {
                describe_separate(&own, address)
            };
            Failure::Separate(format!("{problem}. If the cluster was replaced on purpose, restart this command"))
        })
    }

    /// Whether no address reports the known ids any more, and most report those of `new`.
    async fn is_replaced_by(&self, new: &Identity) -> bool {
        let ask = |address: Address| {
            let tls = self.tls.clone();
            let asked = async move { Identity::ask(&mut Connection::open(&address, tls.as_ref(), None).await?).await };
            timeout(CLI_SURVEY_TIME, asked)
        };
        let mut questions: JoinSet<_> = self.listed.iter().cloned().map(ask).collect();
        let mut agreeing = 0;
        while let Some(ended) = questions.join_next().await {
            let Ok(Ok(Ok(answer))) = ended else { continue };
            if self.known.lock().as_ref().is_some_and(|(ids, _)| answer.overlaps(ids)) {
                return false;
            }
            agreeing += usize::from(answer.overlaps(&new.ids));
        }
        agreeing > self.listed.len() / 2
    }
}

pub(super) fn describe_separate(one: &Address, other: &Address) -> String {
    format!(
        "{one} and {other} are not nodes of the same cluster, so each grants its own locks. Correct --url or \
         HOLDFAST_URL"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_answer_must_share_an_id_with_the_earlier_ones() {
        let own = OwnCluster::new(&[], None);
        for (host, ids, is_admitted) in [
            ("a", "cluster:7 1", true),
            ("a", "2", false),
            ("c", "", true),
            ("c", "cluster:7 2", true),
            ("c", "cluster:8 3", false),
        ] {
            let identity = Identity { ids: ids.split_whitespace().map(str::to_owned).collect(), is_leader: false };
            let result = own.compare(&Address::parse(host).expect("a host"), &identity);
            assert_eq!(result.is_ok(), is_admitted, "{host}: {ids}");
        }
    }
}
