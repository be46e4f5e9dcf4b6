//! The file that contains the id of this node and the membership of its cluster: `nodes.conf` in `dir`.

use super::bootstrap::{Membership, read_id, value};
use super::names::LaggingNames;
use super::own_logins::Fingerprint;
use super::retirement::{HOW_TO_REPLACE, Retirement};
use crate::config::{Config, NodeAddress, replace_file};
use crate::storage::journal::{NodeId, Wal, WalReader};
use rand::TryRng;
use rand::rngs::SysRng;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

const HEAD: &str =
    "# The id of this node and its cluster. Never change or copy this file: two nodes with one id lose data.\n";

/// What the file contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeFile {
    path: PathBuf,
    pub(super) node: NodeId,
    /// `None` until the cluster is bootstrapped.
    pub(super) membership: Option<Membership>,
    /// Whether the log of the node exists. Without it, the node may have forgotten its vote.
    pub(super) has_log: bool,
    /// Why this node must not run under its id any more.
    pub(super) retirement: Option<Retirement>,
    /// A committed entry as of which this node is a member; `None` if it knows none yet.
    pub(super) member_at: Option<u64>,
    /// Whether this node has set the files of a member aside, and has not joined since.
    pub(super) was_member: bool,
    /// Whether those files were a copy. Then only an administrator may add this node.
    pub(super) was_copy: bool,
    /// The id of this node before CLUSTER RESET. Its log may still belong to that.
    pub(super) former: Option<NodeId>,
    /// After CLUSTER RESET, the fencing tokens continue above this number. Otherwise it is 0.
    pub(super) token_floor: u64,
    /// The value of `cluster-nodes` when the cluster was bootstrapped.
    pub(super) listed: String,
    pub(super) lagging_names: LaggingNames,
    /// The [`NodeFile::current_directory`] in which the addresses were stored; `None` before version 0.6.0.
    pub(super) directory: Option<String>,
    /// The logins in this node's own settings when they last took effect; `None` if they are unknown.
    pub(super) logins: Option<BTreeSet<Fingerprint>>,
}

/// Refuses to start a single server in the directory of a member. It would grant locks that the cluster has granted to
/// other owners. A node that has never joined a cluster may become a single server. With `cluster-enabled yes`, this
/// also applies to a member of a Redis Cluster.
///
/// # Errors
/// The directory belongs to a cluster, and `cluster-nodes` is empty. The text is complete.
pub(crate) fn check_directory(config: &Config) -> Result<(), String> {
    if config.is_clustered() {
        return Ok(());
    }
    let text = std::fs::read_to_string(config.dir.join(&config.cluster.config_file)).unwrap_or_default();
    let redis_nodes = text.lines().filter(|line| line.split(' ').next().is_some_and(|id| id.len() == 40)).count();
    if config.is_cluster_enabled() && redis_nodes > 1 {
        return Err(format!(
            "{} belongs to a Redis Cluster of {redis_nodes} nodes. Without `cluster-nodes`, each holdfast would have all \
             slots, and grant the same locks as the others. Set `cluster-nodes`, and choose another `dir`",
            config.dir.display()
        ));
    }
    let listed = value(&text, "listed");
    if listed.is_none() && !has_node_log(config) {
        return Ok(());
    }
    Err(format!(
        "{} belongs to a node of a cluster, but `cluster-nodes` is empty. A single server would grant locks that are \
         held in the cluster. Set `cluster-nodes`{}, or choose another `dir`",
        config.dir.display(),
        listed.map(|listed| format!(" (the node has joined with {})", listed.replace(' ', ","))).unwrap_or_default()
    ))
}

/// Whether a node of a cluster has written the log in `dir`.
pub(crate) fn has_node_log(config: &Config) -> bool {
    Wal::exists(&config.journal_dir()) && WalReader::open(&config.journal_dir()).is_ok_and(|log| log.belongs_to_node())
}

/// A random id for a node.
fn new_id() -> Result<NodeId, String> {
    Ok(SysRng.try_next_u64().map_err(|error| format!("No randomness: {error}"))?.max(1))
}

impl NodeFile {
    /// Reads the file. At the first start of a node, makes it with a random id.
    ///
    /// # Errors
    /// The file cannot be read or written. The text is complete.
    pub(super) fn open(config: &Config) -> Result<Self, String> {
        if let Some(file) = Self::find(config)? {
            return Ok(file);
        }
        let file = Self::new(config.dir.join(&config.cluster.config_file), new_id()?);
        file.write().map(|()| file)
    }

    /// Like [`NodeFile::open`], but `None` before the first start.
    pub(super) fn find(config: &Config) -> Result<Option<Self>, String> {
        let path = config.dir.join(&config.cluster.config_file);
        match std::fs::read_to_string(&path) {
            Ok(text) => Self::read(&text, path.clone()).map(Some).ok_or_else(|| {
                format!(
                    "{} is damaged, or belongs to another program, such as Redis. If it belongs to another program, \
                     choose another `dir`. To replace the node, {HOW_TO_REPLACE}",
                    path.display()
                )
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("Cannot read {}: {error}", path.display())),
        }
    }

    fn new(path: PathBuf, node: NodeId) -> Self {
        Self {
            path,
            node,
            membership: None,
            has_log: false,
            retirement: None,
            member_at: None,
            was_member: false,
            was_copy: false,
            former: None,
            token_floor: 0,
            listed: String::new(),
            lagging_names: LaggingNames::new(),
            directory: None,
            logins: None,
        }
    }

    /// Identifies the directory of the file. A copy on the same machine has another inode or another path.
    pub(super) fn current_directory(&self) -> Option<String> {
        let path = self.path.canonicalize().ok()?;
        let inode = path.parent()?.metadata().ok()?.ino();
        Some(format!("{inode:x}-{:08x}", crc32c::crc32c(path.as_os_str().as_encoded_bytes())))
    }

    /// The file of a new cluster whose only member is this node, with its data and a new id.
    ///
    /// # Errors
    /// There is no randomness. The text is complete.
    pub(super) fn alone(&self, address: NodeAddress, databases: usize, token_floor: u64) -> Result<Self, String> {
        let node = new_id()?;
        let membership =
            Membership { nodes: [(node, address)].into(), initial_members: [node].into(), seed: node, databases };
        let (membership, former) = (Some(membership), Some(self.node));
        Ok(Self { node, membership, former, token_floor, member_at: None, logins: None, ..self.clone() })
    }

    /// The file of a new node in the place of this retired one.
    ///
    /// # Errors
    /// There is no randomness. The text is complete.
    pub(super) fn successor(&self) -> Result<Self, String> {
        let was_copy = self.retirement == Some(Retirement::Copy);
        Ok(Self { was_member: true, was_copy, ..Self::new(self.path.clone(), new_id()?) })
    }

    /// Writes the file. It is durable when this returns.
    ///
    /// # Errors
    /// The error of the system, or that of [`NodeFile::check_not_replaced`]. The text is complete.
    pub(super) fn save(&self) -> Result<(), String> {
        self.save_instead_of(self)
    }

    /// Like [`NodeFile::save`], if this node gets a new id.
    pub(super) fn save_instead_of(&self, earlier: &Self) -> Result<(), String> {
        earlier.check_not_replaced()?;
        self.write()
    }

    /// Checks that the path still leads to the file of this node. The text of the error is complete.
    pub(super) fn check_not_replaced(&self) -> Result<(), String> {
        let path = self.path.display();
        match std::fs::read_to_string(&self.path) {
            Ok(text) if value(&text, "node").and_then(read_id) == Some(self.node) => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(format!("Cannot read {path}: {error}")),
            _ => Err(format!(
                "{path} was deleted or replaced while this node ran, perhaps because a volume was mounted late. The \
                 node has not changed it. Start the node again"
            )),
        }
    }

    fn write(&self) -> Result<(), String> {
        let text = self.text();
        replace_file(&self.path, text.as_bytes())
            .map_err(|error| format!("Cannot write {}: {error}", self.path.display()))
    }

    fn text(&self) -> String {
        let mut text = format!("{HEAD}node {:016x}\n", self.node);
        if let Some(membership) = &self.membership {
            let _ = writeln!(text, "has-log {}\nlisted {}", self.has_log, self.listed);
            // Earlier versions also refuse to start, whatever the value is.
            text.push_str(match self.retirement {
                Some(Retirement::Removed) => "removed yes\n",
                Some(Retirement::LostEntries) => "removed lost-entries\n",
                Some(Retirement::Copy) => "removed copy\n",
                None => "",
            });
            if let Some(number) = self.member_at {
                let _ = writeln!(text, "member-at {number}");
            }
            if let Some(former) = self.former {
                let _ = writeln!(text, "former {former:016x}\ntoken-floor {}", self.token_floor);
            }
            if let Some(directory) = &self.directory {
                let _ = writeln!(text, "directory {directory}");
            }
            if let Some(logins) = &self.logins {
                let words = Vec::from_iter(logins.iter().map(|login| format!("{login:08x}")));
                let _ = writeln!(text, "logins {}", words.join(" "));
            }
            for (node, name) in self.lagging_names.iter().filter(|(node, _)| membership.nodes.contains_key(node)) {
                let _ = writeln!(text, "name {node:016x} {name}");
            }
            membership.write(&mut text);
            text.push_str("end\n");
        } else if self.was_member {
            text.push_str(if self.was_copy { "was-member copy\n" } else { "was-member yes\n" });
        }
        text
    }

    fn read(text: &str, path: PathBuf) -> Option<Self> {
        let node = read_id(value(text, "node")?)?;
        let Some(has_log) = value(text, "has-log") else {
            let past = value(text, "was-member");
            return Some(Self { was_member: past.is_some(), was_copy: past == Some("copy"), ..Self::new(path, node) });
        };
        let membership =
            Membership::read(text).filter(|found| found.nodes.contains_key(&node) && text.ends_with("end\n"))?;
        let (has_log, listed) = (has_log.parse().ok()?, value(text, "listed")?.to_owned());
        let retirement = value(text, "removed").map(|why| match why {
            "lost-entries" => Retirement::LostEntries,
            "copy" => Retirement::Copy,
            _ => Retirement::Removed,
        });
        let member_at = value(text, "member-at").map(str::parse).transpose().ok()?;
        let former = value(text, "former").map(read_id).map_or(Some(None), |former| former.map(Some))?;
        let token_floor = value(text, "token-floor").map_or(Ok(0), str::parse).ok()?;
        let names = text.lines().filter_map(|line| line.strip_prefix("name ")?.split_once(' '));
        let lagging_names = names.map(|(node, name)| Some((read_id(node)?, name.to_owned()))).collect::<Option<_>>()?;
        let directory = value(text, "directory").map(str::to_owned);
        let read_logins = |line: &str| line.split_whitespace().map(|it| u32::from_str_radix(it, 16).ok()).collect();
        let logins = value(text, "logins").map(read_logins).map_or(Some(None), |logins: Option<_>| logins.map(Some))?;
        let (membership, empty) = (Some(membership), Self { logins, token_floor, ..Self::new(path, node) });
        Some(Self { membership, has_log, retirement, member_at, former, listed, lagging_names, directory, ..empty })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Invocation;
    use crate::testing::transcript::Scratch;

    fn config(dir: &Scratch) -> Config {
        match Invocation::parse(&["--dir", dir.text()].map(Into::into), &mut std::io::empty()) {
            Ok(Invocation::Serve(config)) => *config,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn node_keeps_its_id_and_its_cluster() {
        let dir = Scratch::new();
        let mut file = NodeFile::open(&config(&dir)).expect("a new file");
        assert!(file.node > 0 && file.membership.is_none());
        assert_eq!(NodeFile::open(&config(&dir)).as_ref(), Ok(&file));
        let address = |port| NodeAddress::parse("host", port, None).expect("an address");
        let nodes = [(file.node, address(1)), (8, address(2))].into();
        file.membership = Some(Membership { nodes, initial_members: [file.node, 7].into(), seed: 7, databases: 4 });
        (file.former, file.token_floor) = (Some(9), 17);
        file.logins = Some([7, u32::MAX].into());
        file.directory = Some(file.current_directory().expect("it exists"));
        file.lagging_names.insert(8, "node-8".to_owned());
        (file.has_log, file.member_at, file.listed) = (true, Some(12), "host:1@10001 host:2@10002".to_owned());
        let retired = |why| NodeFile { retirement: Some(why), ..file.clone() };
        let successor = file.successor().expect("randomness");
        assert!(successor.node != file.node && successor.membership.is_none());
        let retired = [Retirement::Removed, Retirement::LostEntries, Retirement::Copy].map(retired);
        let former_copy = retired[2].successor().expect("randomness");
        assert!(former_copy.was_copy && !successor.was_copy);
        for next in [file.clone()].into_iter().chain(retired).chain([successor, former_copy]) {
            next.save_instead_of(&file).expect("a disk with space");
            assert_eq!(NodeFile::open(&config(&dir)).as_ref(), Ok(&next));
            file = next;
        }
    }

    #[test]
    fn file_of_another_node_is_not_overwritten() {
        let dir = Scratch::new();
        let own = NodeFile::open(&config(&dir)).expect("a new file");
        std::fs::remove_file(&own.path).expect("a file");
        assert!(own.save().is_err());
        let other = NodeFile::open(&config(&dir)).expect("a new file");
        assert!(own.save().expect_err("another file").contains("was deleted or replaced"));
        assert_eq!(NodeFile::open(&config(&dir)), Ok(other));
    }

    #[test]
    fn damaged_file_is_refused() {
        let dir = Scratch::new();
        let node = NodeFile::open(&config(&dir)).expect("a new file").node;
        let path = dir.path().join("nodes.conf");
        let redis =
            "07c37dfeb235213a872192d90877d0cd55635b91 127.0.0.1:30004@31004 myself,master - 0 0 1 connected 0-9\n";
        for text in ["", redis, "node 0\n", &format!("node {node:x}\nhas-log true\nlisted a\nseed 1\ndatabases 1\n")] {
            std::fs::write(&path, text).expect("a disk with space");
            assert!(NodeFile::open(&config(&dir)).expect_err(text).contains("is damaged"), "{text}");
        }
    }
}
