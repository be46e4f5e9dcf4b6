//! The *source*: the Redis server that this one follows after REPLICAOF, and how much of its data State contains.
//!
//! Each entry with changes of the source ends with an effect that names the new progress. So the data and the progress
//! agree after a restart, after a loss of entries, and on each node of a cluster.

use super::state::State;

/// The name of the effect. No command has this name.
pub(crate) const SOURCE_EFFECT: &[u8] = b"SOURCE";

/// The server that this one follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) progress: SourceProgress,
}

/// How much of the data of the source State contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SourceProgress {
    /// Any part, because a full sync has not begun or is not complete.
    Loading,
    /// All data as of this position.
    At(StreamPosition),
    /// All data as of a position from which the source cannot continue. The image of the full sync has not begun.
    Outdated,
    /// The data are incomplete, because the source has sent something that this server cannot apply.
    Stopped { why: String },
}

/// A place in the replication stream of the source, outside of any transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamPosition {
    /// The replication id, which names the stream.
    pub(crate) id: String,
    /// The number of bytes before this place.
    pub(crate) offset: u64,
    /// The database of the last SELECT. The source does not repeat it when the stream resumes.
    pub(crate) db: Option<usize>,
}

impl Source {
    /// Calls `log` with the effect that makes `source` the source of a State.
    pub(crate) fn log(source: Option<&Self>, log: impl FnOnce(&[&[u8]])) {
        let Some(Self { host, port, progress }) = source else { return log(&[SOURCE_EFFECT]) };
        let mut words = vec![host.clone(), port.to_string()];
        match progress {
            SourceProgress::Loading => words.push("LOADING".to_owned()),
            SourceProgress::Outdated => words.push("OUTDATED".to_owned()),
            SourceProgress::At(StreamPosition { id, offset, db }) => {
                words.extend(["AT".to_owned(), id.clone(), offset.to_string()]);
                words.extend(db.map(|db| db.to_string()));
            }
            SourceProgress::Stopped { why } => words.extend(["STOPPED".to_owned(), why.clone()]),
        }
        log(&std::iter::once(SOURCE_EFFECT).chain(words.iter().map(String::as_bytes)).collect::<Vec<_>>());
    }

    fn parse(words: &[&[u8]]) -> Option<Self> {
        let words: Vec<&str> = words.iter().map(|word| str::from_utf8(word).ok()).collect::<Option<_>>()?;
        let [host, port, progress @ ..] = &words[..] else { return None };
        let progress = match *progress {
            ["LOADING"] => SourceProgress::Loading,
            ["OUTDATED"] => SourceProgress::Outdated,
            ["AT", id, offset, ref db @ ..] => {
                let db = db.first().map(|db| db.parse()).transpose().ok()?;
                SourceProgress::At(StreamPosition { id: id.to_owned(), offset: offset.parse().ok()?, db })
            }
            ["STOPPED", why] => SourceProgress::Stopped { why: why.to_owned() },
            _ => return None,
        };
        Some(Self { host: (*host).to_owned(), port: port.parse().ok()?, progress })
    }

    /// The position up to which the data are complete.
    pub(crate) fn position(&self) -> Option<&StreamPosition> {
        match &self.progress {
            SourceProgress::At(position) => Some(position),
            SourceProgress::Loading | SourceProgress::Outdated | SourceProgress::Stopped { .. } => None,
        }
    }
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.host, self.port)
    }
}

impl State {
    /// Whether this server follows a source. Then only the source changes keys, and only it decides that one expires.
    #[inline]
    pub(crate) fn has_source(&self) -> bool {
        self.source.is_some()
    }

    /// Whether a full sync from the source is due or running.
    pub(crate) fn is_loading_source(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.progress == SourceProgress::Loading)
    }

    /// Applies an effect of [`Source::log`]. Returns false for any other effect.
    pub(crate) fn apply_source(&mut self, effect: &[&[u8]]) -> bool {
        self.source = match effect {
            [SOURCE_EFFECT] => None,
            [SOURCE_EFFECT, words @ ..] => match Source::parse(words) {
                None => return false,
                source => source,
            },
            _ => return false,
        };
        true
    }
}
