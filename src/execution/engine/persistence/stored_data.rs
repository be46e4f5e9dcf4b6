//! [`StoredData`]: chooses between a journal, `dump.rdb` and an append-only file of Redis. It changes no file.
//!
//! The wrong choice would grant locks that are held, so a start loads what is provably the newest, or else refuses and
//! names a command for each choice. Nobody may be there to answer after a crash, so the files that the server itself
//! has written or imported are never a reason for that. [`Lineage`] tells them from all others.

use super::directory::DirectoryLocks;
use super::image::image_path;
use super::lineage::Lineage;
use super::opening::{aof_files, has_data_in_journal, may_exist, setting};
use crate::config::Config;
use crate::database::exchange::{FileHead, Writer};
use crate::storage::journal::WalReader;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// What a start loads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DataSource {
    Nothing,
    Journal,
    /// The dump that the server has saved after CONFIG SET had stopped its journal.
    DumpAfterJournal,
    Dump,
    Aof,
    /// The append-only file, if the dump turns out to have the same data.
    AofIfEqualToDump,
}

/// The dump, or one file of an append-only file.
struct StoredFile {
    path: PathBuf,
    /// `None` if it cannot be read.
    head: Option<FileHead>,
}

impl StoredFile {
    fn find(path: PathBuf) -> Option<Self> {
        // Opening a named pipe would wait for a writer.
        let head = path.is_file().then(|| FileHead::read(&path).ok()).flatten();
        may_exist(&path).then_some(Self { path, head })
    }

    fn writer(&self) -> Writer {
        self.head.as_ref().map_or(Writer::Redis, |head| head.writer)
    }

    fn lineage(&self) -> Option<Lineage> {
        Lineage::parse(self.head.as_ref()?.lineage.as_ref()?)
    }

    /// Whether it has nothing that the data of this lineage lack.
    fn is_covered_by(&self, lineage: &Lineage) -> bool {
        let Ok(file) = self.path.metadata() else { return false };
        match &self.head {
            _ if !file.is_file() || file.len() == 0 => true,
            Some(_) => self.is_known_to(lineage) || self.is_from(lineage),
            // Only holdfast makes its files private, so this is probably a backup that root has downloaded.
            None => file.mode() & 0o777 == 0o600,
        }
    }

    fn is_known_to(&self, lineage: &Lineage) -> bool {
        self.head.as_ref().is_some_and(|head| lineage.known_files.contains(&head.fingerprint))
    }

    fn is_from(&self, lineage: &Lineage) -> bool {
        self.lineage().is_some_and(|own| own.id == lineage.id)
    }
}

/// The files with data in the directories of a server that is no member of a cluster.
pub(crate) struct StoredData {
    config: Config,
    has_journal: bool,
    journal_lineage: Option<Lineage>,
    dump: Option<StoredFile>,
    /// All its files, beginning with the one that Redis opens first. Empty without that one.
    aof: Vec<StoredFile>,
}

impl StoredData {
    /// What a server with these settings finds now. A server without a journal may run in the directory of another
    /// one, whose journal then does not count.
    pub(crate) fn find(config: &Config) -> Self {
        let is_in_use = || DirectoryLocks::default().lock(&config.journal_dir()).is_err();
        Self::with_journal(config, has_data_in_journal(config) && (config.appendonly || !is_in_use()))
    }

    /// What it finds once the server that runs there has stopped.
    pub(crate) fn find_for_restart(config: &Config) -> Self {
        Self::with_journal(config, has_data_in_journal(config))
    }

    /// For a caller that knows whether there is a journal with data.
    pub(super) fn with_journal(config: &Config, has_journal: bool) -> Self {
        let [single_file, manifest] = aof_files(config);
        let prefix = setting(config, b"appendfilename") + ".";
        let is_part = |name: &str| name.starts_with(&prefix) && !name.ends_with(".manifest");
        let parts = if may_exist(&manifest) { files_in_journal_dir(config, is_part) } else { Vec::new() };
        let aof = [manifest, single_file].into_iter().chain(parts).filter_map(StoredFile::find).collect();

        let (journal_lineage, dump) = (Lineage::of_journal(config), StoredFile::find(image_path(config)));
        Self { config: config.clone(), has_journal, journal_lineage, dump, aof }
    }

    /// # Errors
    /// It is unknown which data are the newest, or the settings would ignore them. The text is complete.
    pub(crate) fn choose(&self) -> Result<DataSource, String> {
        if self.has_journal { self.choose_beside_journal() } else { self.choose_import() }
    }

    fn choose_beside_journal(&self) -> Result<DataSource, String> {
        let source = if self.is_dump_after_journal() { DataSource::DumpAfterJournal } else { DataSource::Journal };
        if source == DataSource::Journal && !self.config.appendonly {
            return Err(format!(
                "{} holds a journal, which this server would ignore, because its settings have `appendonly no`, or \
                 `save` without `appendonly yes`. Start it with `--appendonly yes` to keep these data, or with another \
                 `--dir`. If the journal is outdated, run `{}`",
                self.config.journal_dir().display(),
                self.move_away(&[self.journal_files()])
            ));
        }

        let Some(lineage) = &self.journal_lineage else { return Ok(source) };
        let is_foreign = |file: &StoredFile| !file.is_covered_by(lineage);
        let dump = self.dump.as_ref().filter(|dump| is_foreign(dump)).map(|dump| (dump, for_shell(&dump.path)));
        let aof = || self.aof.iter().any(is_foreign).then(|| (&self.aof[0], self.aof_files()));
        let Some((file, words)) = dump.or_else(aof) else { return Ok(source) };
        Err(format!(
            "{} is not from the journal in {}, so either may have the newest data. To keep the journal, run `{}`. To \
             load {0} instead, run `{}`",
            file.path.display(),
            self.config.journal_dir().display(),
            self.move_away(&[words]),
            self.move_away(&[self.journal_files()])
        ))
    }

    fn is_dump_after_journal(&self) -> bool {
        let of_dump = self.own_dump().and_then(StoredFile::lineage).and_then(|lineage| lineage.journal_end);
        let of_journal = || WalReader::open(&self.config.journal_dir()).and_then(|journal| journal.last_index()).ok();
        of_dump.is_some() && of_dump == of_journal()
    }

    /// Fails if this user may not read a file that a start would import. The text is complete.
    pub(crate) fn check_readable(&self) -> Result<(), String> {
        let source = self.choose().unwrap_or(DataSource::Nothing);
        let dump = self.dump.iter().filter(|_| matches!(source, DataSource::Dump | DataSource::AofIfEqualToDump));
        let aof = self.aof.first().filter(|_| matches!(source, DataSource::Aof | DataSource::AofIfEqualToDump));
        let is_denied = |path: &Path| File::open(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        match dump.chain(aof).find(|file| file.path.is_file() && is_denied(&file.path)) {
            Some(file) => Err(format!("Cannot load the data of {}: Permission denied", file.path.display())),
            None => Ok(()),
        }
    }

    /// Whether any holdfast has written the dump.
    pub(crate) fn has_dump_of_holdfast(&self) -> bool {
        self.dump.as_ref().is_some_and(|dump| dump.writer() != Writer::Redis)
    }

    /// The dump, if the server of this journal has written it.
    fn own_dump(&self) -> Option<&StoredFile> {
        self.dump.as_ref().filter(|dump| self.journal_lineage.as_ref().is_some_and(|lineage| dump.is_from(lineage)))
    }

    fn choose_import(&self) -> Result<DataSource, String> {
        let has_aof = !self.aof.is_empty();
        // A server without a journal saves to the dump, so it has no use for the remains of an append-only file.
        if !has_aof && (self.config.appendonly || self.dump.is_none()) {
            self.check_stray_files()?;
        }
        let Some(dump) = &self.dump else { return Ok(if has_aof { DataSource::Aof } else { DataSource::Nothing }) };

        let replaces_aof = match dump.lineage() {
            Some(lineage) => self.aof.iter().all(|file| file.is_covered_by(&lineage)),
            // An earlier release has saved it, and would have loaded it with these settings.
            None => dump.writer() == Writer::Save && !self.config.appendonly,
        };
        Ok(match self.config.stated_appendonly() {
            _ if !has_aof || replaces_aof => DataSource::Dump,
            Some(false) => DataSource::Dump,
            Some(true) if dump.writer() == Writer::Redis => DataSource::Aof,
            _ => DataSource::AofIfEqualToDump,
        })
    }

    /// Fails if a file has the name of a base or an increment of Redis, although there is no manifest.
    fn check_stray_files(&self) -> Result<(), String> {
        let is_part = |name: &str| [".base.rdb", ".base.aof", ".incr.aof"].iter().any(|suffix| name.ends_with(suffix));
        let Some(file) = files_in_journal_dir(&self.config, is_part).into_iter().next() else { return Ok(()) };
        Err(format!(
            "{} belongs to an append-only file whose manifest is missing. Set `appendfilename` as in Redis, restore \
             the manifest, or remove these files",
            file.display()
        ))
    }

    /// The lineage of a server that has loaded `source`.
    pub(super) fn lineage_after(&self, source: DataSource) -> Lineage {
        let continued = match source {
            DataSource::Journal => self.journal_lineage.clone(),
            DataSource::DumpAfterJournal => self.dump.as_ref().and_then(StoredFile::lineage),
            _ => None,
        };
        let lineage = continued.unwrap_or_else(|| self.replaced_by(Lineage::new()));
        let journal_end = (!self.config.appendonly).then(|| lineage.journal_end.unwrap_or(0));
        Lineage { journal_end, ..lineage }
    }

    /// `lineage`, for data that replace all these files.
    pub(super) fn replaced_by(&self, lineage: Lineage) -> Lineage {
        let heads = self.dump.iter().chain(&self.aof).filter_map(|file| file.head.as_ref());
        Lineage { known_files: heads.map(|head| head.fingerprint).collect(), ..lineage }
    }

    /// Whether the journal has stored the id of `lineage`.
    pub(super) fn has_stored(&self, lineage: &Lineage) -> bool {
        self.journal_lineage.as_ref().is_some_and(|stored| stored.id == lineage.id)
    }

    /// Whether `source`, which has so many `keys`, is an earlier state of a holdfast that may have run on since.
    pub(super) fn is_restore(&self, source: DataSource, keys: usize) -> bool {
        let writer = self.dump.as_ref().map(StoredFile::writer);
        match source {
            DataSource::Nothing | DataSource::Journal | DataSource::DumpAfterJournal => false,
            // This is the restart of a server that has never stored anything.
            DataSource::Dump if keys == 0 && self.own_dump().is_some() => false,
            // Without a journal, each restart loads the last save.
            DataSource::Dump if writer == Some(Writer::Save) => self.config.appendonly,
            DataSource::Dump => writer == Some(Writer::Backup),
            DataSource::Aof | DataSource::AofIfEqualToDump => {
                self.aof.iter().any(|file| file.writer() != Writer::Redis)
            }
        }
    }

    /// Logs each file that a start from `source` does not load, and how to load it.
    pub(super) fn log_ignored_files(&self, source: DataSource) {
        let (dump, aof) = (self.dump.as_ref(), self.aof.first());
        let (ignored, reason) = match source {
            DataSource::Journal => ([dump, aof], "the server has a journal"),
            DataSource::DumpAfterJournal | DataSource::Dump => ([None, aof], "the server uses the dump"),
            DataSource::Aof => ([dump, None], "the settings have `appendonly yes`"),
            DataSource::Nothing | DataSource::AofIfEqualToDump => return,
        };
        // An import has made a journal by the time somebody reads this.
        let journal = (self.has_journal || self.config.appendonly).then(|| self.journal_files());
        let dump = dump.map(|dump| for_shell(&dump.path));
        for (file, rival) in ignored.into_iter().zip([aof.map(|_| self.aof_files()), dump]) {
            let Some(file) = file else { continue };
            let command = self.move_away(&Vec::from_iter(journal.clone().into_iter().chain(rival)));
            let text = format!(
                "{} is not loaded, because {reason}. To start from that file instead, stop the server and run \
                 `{command}`",
                file.path.display()
            );

            // Each start finds the files that the server has saved or imported.
            let is_imported = self.journal_lineage.as_ref().is_some_and(|lineage| file.is_known_to(lineage));
            if self.has_journal && (is_imported || file.writer() == Writer::Save) {
                tracing::info!("{text}");
            } else {
                tracing::warn!("{text}");
            }
        }
    }

    /// Why a start from [`DataSource::AofIfEqualToDump`] fails if they differ.
    pub(super) fn describe_difference(&self) -> String {
        let (dump, aof) = (image_path(&self.config), &self.aof[0].path);
        format!("{} and {} have different data, and either may be the newer one", dump.display(), aof.display())
    }

    /// What to do if `source` cannot be loaded.
    pub(super) fn advice(&self, source: DataSource) -> String {
        let [without_dump, without_aof] =
            [for_shell(&image_path(&self.config)), self.aof_files()].map(|files| self.move_away(&[files]));
        match source {
            DataSource::AofIfEqualToDump => format!(
                "If Redis ran with `appendonly yes`, run `{without_dump}` to load the append-only file. Otherwise run \
                 `{without_aof}` to load the dump"
            ),
            DataSource::Aof => format!("To start without the append-only file, run `{without_aof}`"),
            _ => format!("To start without the dump, run `{without_dump}`"),
        }
    }

    /// A shell command that moves files out of the way, and replaces none.
    fn move_away(&self, files: &[String]) -> String {
        format!("mv {} \"$(mktemp -d {})\"", files.join(" "), for_shell(&self.config.dir.join("unused-XXXXXX")))
    }

    /// The files of the journal, for a shell. Those of Redis can be in the same directory.
    fn journal_files(&self) -> String {
        for_shell(&self.config.journal_dir().join("holdfast.")) + "*"
    }

    fn aof_files(&self) -> String {
        Vec::from_iter(self.aof.iter().map(|file| for_shell(&file.path))).join(" ")
    }
}

/// The sorted files in the directory of the journal whose names are `wanted`.
fn files_in_journal_dir(config: &Config, wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let files = std::fs::read_dir(config.journal_dir()).into_iter().flatten().flatten();
    let mut paths: Vec<_> = files.filter(|it| wanted(&it.file_name().to_string_lossy())).map(|it| it.path()).collect();
    paths.sort();
    paths
}

/// The path as one word of a shell command.
fn for_shell(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-".contains(letter));
    if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
