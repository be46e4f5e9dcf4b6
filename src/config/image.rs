//! What a server does only in the container image, so that it can replace the image of Redis or Valkey: it reads their
//! variables, never starts beside the data that it was given, and says which user can use a mounted folder.
//!
//! This is not in the entry point, because a container can bypass that, and because `dir` can come from any file.

use super::command_line::Options;
use super::source::{Loader, Source};
use super::{Config, ConfigError, Variable, table};
use nix::errno::Errno;
use nix::unistd::{AccessFlags, access, getegid, geteuid};
use std::cmp::Ordering;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The Dockerfile sets it to the directory that it declares as a volume.
const VOLUME: &str = "HOLDFAST_IMAGE_VOLUME";
/// The images of Redis Stack, Bitnami and Valkey add the words of these variables to the command line.
const OPTION_VARIABLES: [&str; 3] = ["REDIS_ARGS", "REDIS_EXTRA_FLAGS", "VALKEY_EXTRA_FLAGS"];
/// Where Bitnami's images keep their data, without any setting that says so.
const FOREIGN_DIRS: [&str; 2] = ["/bitnami/redis/data", "/bitnami/valkey/data"];

/// Who has left data in a directory. holdfast replaces Redis, so its own data are the newer ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DataOrigin {
    Nobody,
    Redis,
    /// This user may not look into the directory of the journal.
    Unknown,
    Holdfast,
}

/// Looks into the `dir` of these settings, which this module cannot, because it does not know the formats.
pub(crate) type FindOrigin = fn(&Config) -> DataOrigin;

/// The image in which the server runs.
#[derive(Debug, Clone)]
pub(super) struct Image {
    volume: PathBuf,
    /// The `dir` of the settings, if the server uses the volume instead.
    unused_dir: Option<PathBuf>,
}

impl Image {
    /// `None` outside of the image.
    pub(super) fn of(variables: &[Variable]) -> Option<Self> {
        value_of(variables, VOLUME).map(|volume| Self { volume: volume.into(), unused_dir: None })
    }
}

fn value_of<'a>(variables: &'a [Variable], wanted: &str) -> Option<&'a OsStr> {
    variables.iter().find(|(name, value)| name == wanted && !value.is_empty()).map(|(_, value)| value.as_os_str())
}

impl Loader<'_> {
    /// Loads [`OPTION_VARIABLES`] like the end of the config file, unless a shell has already put them into `args`.
    pub(super) fn load_option_variables(&mut self, variables: &[Variable], args: &[OsString]) {
        if self.config.image.is_none() {
            return;
        }
        for name in OPTION_VARIABLES {
            // As in those images, quotes belong to their word.
            let words = value_of(variables, name).unwrap_or_default().as_bytes().split(u8::is_ascii_whitespace);
            let words: Vec<OsString> =
                words.filter(|word| !word.is_empty()).map(|word| OsStr::from_bytes(word).to_owned()).collect();
            if !words.is_empty() && !args.windows(words.len()).any(|part| part == words) {
                self.load(&Source::Variable(name), &Options::parse(&words, true).lines);
            }
        }
    }
}

impl Config {
    /// Replaces a `dir` that no option and no `HOLDFAST_DIR` has given with the volume, if that has the newer data.
    /// The image of 0.11.0 stored all data there, whatever the config file said.
    ///
    /// # Errors
    /// It is unknown which data are the newest, or the server would start empty beside a folder with data.
    pub(super) fn follow_data(&mut self, find_origin: FindOrigin) -> Result<(), ConfigError> {
        let Some(volume) = self.image.as_ref().map(|image| image.volume.clone()) else { return Ok(()) };
        let origin_of = |dir: &Path| {
            let mut there = self.clone();
            let (index, row, _) = table::find(b"dir").expect("a setting");
            there.assign(index, row, &[dir.as_os_str().as_bytes()]).map_or(DataOrigin::Nobody, |()| find_origin(&there))
        };
        let in_dir = find_origin(self);
        let in_volume = if is_same_folder(&volume, &self.dir) { DataOrigin::Nobody } else { origin_of(&volume) };

        let refusal = match (in_volume.cmp(&in_dir), in_dir) {
            (Ordering::Greater, _) => {
                self.image = Some(Image { volume: volume.clone(), unused_dir: Some(self.dir.clone()) });
                self.replace("dir", volume.as_os_str().as_bytes());
                // CONFIG REWRITE must keep the user's line.
                self.external.insert(table::index_of("dir"));
                None
            }
            (Ordering::Equal, DataOrigin::Holdfast) => Some(format!(
                "Both {} and {} have data of holdfast, and either may be the newest. Set HOLDFAST_DIR to one of them",
                volume.display(),
                self.dir.display()
            )),
            (_, DataOrigin::Nobody) => {
                let found = FOREIGN_DIRS.iter().find(|dir| origin_of(Path::new(dir)) != DataOrigin::Nobody);
                found
                    .map(|dir| format!("The server would start empty beside the data in {dir}. Set HOLDFAST_DIR={dir}"))
            }
            _ => None,
        };
        refusal.map_or(Ok(()), |why| Err(ConfigError::Other(why)))
    }

    pub(crate) fn is_in_image(&self) -> bool {
        self.image.is_some()
    }

    /// A warning if the server does not use the `dir` of its settings.
    pub(crate) fn unused_dir_warning(&self) -> Option<String> {
        let (unused, volume) = (self.image.as_ref()?.unused_dir.as_ref()?.display(), self.dir.display());
        Some(format!(
            "The server uses {volume} instead of {unused}, because the newest data are there. Mount a named volume at \
             {volume}, or stop the server and move its files to {unused}"
        ))
    }

    /// `why` a start fails, and what to do if the container's user may not use one of `paths`. Redis's image starts as
    /// root and takes its folder over, which is impossible without capabilities.
    pub(crate) fn with_owner_advice(&self, why: String, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> String {
        match paths.into_iter().find_map(|path| self.owner_advice(path.as_ref())) {
            Some(advice) => format!("{why}. {advice}"),
            None => why,
        }
    }

    fn owner_advice(&self, path: &Path) -> Option<String> {
        let is_denied = || access(path, AccessFlags::R_OK | AccessFlags::W_OK) == Err(Errno::EACCES);
        let file = path.metadata().ok().filter(|file| file.uid() != geteuid().as_raw())?;
        let (own, owner) = (format!("{}:{}", geteuid(), getegid()), format!("{}:{}", file.uid(), file.gid()));
        (self.image.is_some() && is_denied()).then(|| {
            format!(
                "The container runs as {own}, but {} belongs to {owner}. In Compose, add the line `user: \"{owner}\"` \
                 to the service. For `docker run`, put `--user {owner}` before the name of the image. Or keep the \
                 user, and run `chown -R {own} FOLDER` on the host",
                path.display()
            )
        })
    }
}

/// Also true for one volume that is mounted in both places.
pub(super) fn is_same_folder(one: &Path, other: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|folder| (folder.dev(), folder.ino()));
    identity(one) == identity(other)
}
