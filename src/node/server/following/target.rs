//! [`Target`]: the engine, as the thread of a link uses it.

use crate::database::exchange::SourceBatch;
use crate::execution::engine::{Engine, LinkId, Stored};
use crate::node::net::SharedServer;
use crate::node::net::tls::Side;
use std::io;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

/// The first and the longest pause before the link tries a batch again. The journal usually needs a few milliseconds;
/// a full disk can last for hours.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));

/// Why a connection to the source ends.
#[derive(Debug)]
pub(super) enum Interruption {
    /// The engine does not need this link any more.
    Ended,
    /// Another connection may succeed.
    Failed(String),
    /// The source has sent something that this server cannot store.
    Unusable(String),
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Self {
        Self::Failed(Side::Node.explain(&error))
    }
}

/// How much of the stream this server has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Acknowledgement {
    /// See [`Engine::committed_source_offset`].
    pub(super) offset: u64,
    pub(super) is_on_disk: bool,
}

/// One link's access to the engine. Dropping it ends the link.
pub(super) struct Target {
    pub(super) shared: Arc<SharedServer>,
    pub(super) link: LinkId,
}

impl Target {
    /// `None` if the engine needs no link, or a slow script holds it.
    pub(super) fn begin(shared: &Arc<SharedServer>) -> Option<Self> {
        let mut link = None;
        shared.with_engine(|engine| link = engine.begin_link());
        link.map(|link| Self { shared: Arc::clone(shared), link })
    }

    /// Calls `run` with the engine. Waits for the end of a slow script.
    pub(super) fn with_engine<T>(&self, mut run: impl FnMut(&mut Engine) -> T) -> T {
        loop {
            let mut result = None;
            self.shared.with_engine(|engine| result = Some(run(engine)));
            match result {
                Some(result) => return result,
                None => sleep(PAUSES.1),
            }
        }
    }

    /// Waits until the engine has taken the batch. Calls `keep_alive` meanwhile.
    pub(super) fn store(&self, batch: &SourceBatch, mut keep_alive: impl FnMut()) -> Result<(), Interruption> {
        let mut pause = PAUSES.0;
        loop {
            match self.with_engine(|engine| engine.store_from_source(&self.link, batch)) {
                Stored::Done => return Ok(()),
                Stored::Ended => return Err(Interruption::Ended),
                Stored::Later => keep_alive(),
            }
            sleep(pause);
            pause = (pause + PAUSES.0).min(PAUSES.1);
        }
    }

    /// What the link may tell the source; `None` while the data are incomplete.
    pub(super) fn acknowledgement(&self) -> Result<Option<Acknowledgement>, Interruption> {
        self.with_engine(|engine| {
            engine.source_of(&self.link).ok_or(Interruption::Ended)?;
            let is_on_disk = engine.keeps_source_on_disk();
            Ok(engine.committed_source_offset().map(|offset| Acknowledgement { offset, is_on_disk }))
        })
    }

    /// Tells the engine why the link has no connection.
    pub(super) fn report(&self, error: String) {
        self.with_engine(|engine| engine.link_failed(&self.link, error.clone()));
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        self.with_engine(|engine| engine.end_link(&self.link));
    }
}
