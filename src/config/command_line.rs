//! Reads the command line: a config file, options in the names of redis.conf, and `-` for standard input, as
//! redis-server 7.0.15 does; also `--name=value`. Options override the file, standard input and the variables.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use nix::unistd::{AccessFlags, access};

use super::error::reason;
use super::image::{FindOrigin, Image};
use super::lone_server::NO_SENTINEL;
use super::source::{Loader, Source};
use super::text::{in_quotes, split_words};
use super::{Config, ConfigError, Variable};

/// Finds the errors that this module cannot, because it does not know the commands.
pub(crate) type Check = fn(&Config) -> Vec<String>;

/// The action that a command line requests.
#[derive(Debug)]
pub(crate) enum Invocation {
    /// `--help` or `-h` as first argument.
    Help,
    /// `--version` or `-v` as first argument.
    Version,
    /// Start the server with these settings.
    Serve(Box<Config>),
    /// `export-aof DIR`: write the data of a server with these settings into the directory (an absolute path), as an
    /// append-only file of redis-server. `--allow-stale` accepts the files of a node of a cluster.
    ExportAof { config: Box<Config>, dir: PathBuf, allows_stale: bool },
}

impl Invocation {
    /// Without environment variables.
    #[cfg(test)]
    pub(crate) fn parse(args: &[OsString], stdin: &mut dyn Read) -> Result<Self, ConfigError> {
        Self::parse_with(args, stdin, &[], |_| Vec::new(), |_| super::DataOrigin::Nobody)
    }

    /// Parses the arguments after the program's name and the settings in `variables`, and reads the config files. Reads
    /// standard input only if `-` is the first or the last argument. The error also lists those that `check` finds.
    pub(crate) fn parse_with(
        args: &[OsString],
        stdin: &mut dyn Read,
        variables: &[Variable],
        check: Check,
        find_origin: FindOrigin,
    ) -> Result<Self, ConfigError> {
        let mut settings = |args: &[OsString]| {
            let config = Config::read_with(args, stdin, variables, check, find_origin)?;
            config.check_logfile(true).map(|()| Box::new(config))
        };
        match args.first().map(|arg| arg.as_bytes()) {
            Some(b"-h" | b"--help") => return Ok(Self::Help),
            Some(b"-v" | b"--version") => return Ok(Self::Version),
            Some(refused @ (b"--check-system" | b"--test-memory")) => {
                let name = String::from_utf8_lossy(refused);
                return Err(ConfigError::Other(format!("{name} is not supported by holdfast")));
            }
            Some(b"export-aof") => {
                let mut args = args[1..].to_vec();
                let allows_stale = args.extract_if(.., |arg| arg == "--allow-stale").count() > 0;
                let named = args.split_first().filter(|(dir, _)| !dir.as_bytes().starts_with(b"-"));
                let Some((dir, rest)) = named else {
                    return Err(ConfigError::Other("export-aof needs a directory to write to".to_owned()));
                };
                let config = settings(rest)?;
                let dir = std::path::absolute(dir);
                let dir = dir.map_err(|error| ConfigError::Other(format!("export-aof: {}", reason(&error))))?;
                return Ok(Self::ExportAof { config, dir, allows_stale });
            }
            _ if args.iter().any(|arg| arg == "--sentinel") => return Err(ConfigError::Other(NO_SENTINEL.to_owned())),
            _ => {}
        }
        settings(args).map(Self::Serve)
    }
}

impl Config {
    /// As if no directory had data.
    #[cfg(test)]
    pub(crate) fn read(
        args: &[OsString],
        stdin: &mut dyn Read,
        variables: &[Variable],
        check: Check,
    ) -> Result<Self, ConfigError> {
        Self::read_with(args, stdin, variables, check, |_| super::DataOrigin::Nobody)
    }

    /// The settings of a command line without a subcommand. It changes no file.
    ///
    /// # Errors
    /// All errors in the settings, and those that `check` finds in the valid lines.
    pub(crate) fn read_with(
        args: &[OsString],
        stdin: &mut dyn Read,
        variables: &[Variable],
        check: Check,
        find_origin: FindOrigin,
    ) -> Result<Self, ConfigError> {
        let mut config = Self { image: Image::of(variables), ..Self::default() };
        let mut args = args.to_vec();
        for (name, value) in
            [(&b"--repair"[..], &mut config.settings.repair), (b"--restore-users", &mut config.settings.restore_users)]
        {
            *value = args.extract_if(.., |arg| arg.as_bytes() == name).count() > 0;
        }
        let args = &args[..];
        let (file, options) = match args {
            [file, options @ ..] if !file.as_bytes().starts_with(b"-") => (Some(PathBuf::from(file)), options),
            _ => (None, args),
        };
        let file = file.map(|file| config.dir.join(file));
        config.file = file.clone();
        let options = Options::parse(options, config.file.is_some());
        let mut loader = Loader::new(&mut config);
        if let Some(file) = file {
            loader.load_files(&file);
        }
        if options.read_stdin {
            let mut text = Vec::new();
            let read = stdin.read_to_end(&mut text);
            read.map_err(|error| ConfigError::Other(format!("Can't read standard input: {}", reason(&error))))?;
            loader.load(&Source::StandardInput, &text);
        }
        loader.load_option_variables(variables, args);
        loader.config.note_stated_appendonly();

        let dir_of_files = loader.last_line("dir").cloned();
        loader.load_variables(variables, &options.lines);
        loader.load(&Source::CommandLine, &options.lines);
        loader.config.note_stated_appendonly();
        if loader.last_line("dir") == dir_of_files.as_ref()
            && let Err(error) = loader.config.follow_data(find_origin)
        {
            loader.refuse(error);
        }

        loader.check_lone_server();
        loader.check_bitnami_variables(variables);
        let mut errors = loader.finish();
        errors.extend(config.check_logfile(false).err());
        config.imply_journal();
        errors.extend(config.complete_cluster().err());
        config.imply_save_points();
        errors.extend(check(&config).into_iter().map(ConfigError::Other));
        ConfigError::all(errors).map_or(Ok(config), Err)
    }

    /// Fails if the log file cannot be opened. Creates a missing one only with `creates`.
    fn check_logfile(&self, creates: bool) -> Result<(), ConfigError> {
        let Some(path) = &self.logfile else {
            return Ok(());
        };
        let path = self.dir.join(path);
        let checked = match (std::fs::OpenOptions::new().append(true).create(creates).open(&path), path.parent()) {
            (Err(error), Some(dir)) if error.kind() == io::ErrorKind::NotFound && !creates => {
                access(dir, AccessFlags::W_OK).map_err(io::Error::from)
            }
            (opened, _) => opened.map(drop),
        };
        checked.map_err(|error| {
            let why = format!("Can't open the log file {}: {}", path.display(), reason(&error));
            ConfigError::Other(self.with_owner_advice(why, path.ancestors().take(2)))
        })
    }
}

#[derive(Default)]
pub(super) struct Options {
    /// In the syntax of redis.conf.
    pub(super) lines: Vec<u8>,
    read_stdin: bool,
}

impl Options {
    pub(super) fn parse(args: &[OsString], after_file: bool) -> Self {
        let mut options = Self::default();
        // The argument directly after a name is a value, even if it starts with two dashes.
        let mut name_may_follow = true;
        for (at, arg) in args.iter().enumerate() {
            let arg = arg.as_bytes();
            let first = at == 0 && !after_file;
            let next = args.get(at + 1).map(|next| next.as_bytes());
            match arg.strip_prefix(b"--") {
                _ if arg == b"-" && (first || next.is_none()) => options.read_stdin = true,
                Some(name) if name_may_follow => name_may_follow = options.push_name(name, next),
                _ => {
                    // No shell has removed the quotes of `--save ""` if it comes from a variable. Redis accepts that.
                    let is_empty = options.lines.ends_with(b"save ") && matches!(arg, b"\"\"" | b"''");
                    options.push_value(if is_empty { b"" } else { arg });
                    name_may_follow = true;
                }
            }
        }
        options
    }

    /// Starts a line. Returns whether the next argument can be a name.
    fn push_name(&mut self, name: &[u8], next: Option<&[u8]>) -> bool {
        if !self.lines.is_empty() {
            self.lines.push(b'\n');
        }
        // `--name=value`. After a space, `=` belongs to a value.
        if let Some(at) = name.iter().position(|b| *b == b'=' || b.is_ascii_whitespace())
            && at > 0
            && name[at] == b'='
        {
            self.lines.extend(&name[..at]);
            self.lines.push(b' ');
            self.push_value(&name[at + 1..]);
            return true;
        }
        self.lines.extend(name);
        self.lines.push(b' ');
        // One argument can contain a name and its values.
        if split_words(name).is_none_or(|words| words.len() != 1) {
            return true;
        }
        // `--save` without a value is `--save ""`.
        let bare = name.eq_ignore_ascii_case(b"save") && next.is_none_or(|next| next.starts_with(b"--"));
        if bare {
            self.lines.extend(b"\"\"");
        }
        bare
    }

    fn push_value(&mut self, value: &[u8]) {
        self.lines.extend(in_quotes(value));
        self.lines.push(b' ');
    }
}
