//! Tells a subcommand from a command line of the server, and gives help, suggestions and completions.

use super::arguments::Subcommand;
use super::outcome::{Exit, Outcome};
use clap::{Arg, ArgAction, Command, CommandFactory, FromArgMatches};
use clap_complete::Shell;
use std::ffi::{OsStr, OsString};
use std::path::Path;

/// Whether this flag of a subcommand is also a setting of the server.
fn is_shared_flag(subcommand: &OsStr, flag: &str) -> bool {
    [("agent", "http-"), ("audit", "lock-names")]
        .iter()
        .any(|(name, start)| subcommand == *name && flag.starts_with(start))
}

/// All subcommands. They have no `-h`: a job with `-h HOST`, as for redis-cli, would succeed without running.
fn grammar() -> Command {
    let help = Arg::new("help").long("help").help("Print help").action(ArgAction::Help).global(true);
    Subcommand::command().disable_help_flag(true).arg(help)
}

/// The subcommands that users type, including the one that the server reads.
fn public_grammar() -> Command {
    let all = grammar();
    let public = all.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()).cloned();
    let export = Command::new("export-aof").about("Export the data of a server as an append-only file for Redis");
    let program = Command::new("holdfast").disable_help_flag(true).args(all.get_arguments());
    let mut program = program.subcommands(public).subcommand(export);
    program.build();
    program
}

/// `None` for a command line of the server. The error is a usage error, or the help.
///
/// The first argument can also be a config file. If that file exists, only a valid subcommand with further arguments
/// counts. The server has always refused those, because each has a word that is no setting.
pub(super) fn parse(args: &[OsString]) -> Option<Result<Subcommand, Outcome>> {
    let ((name, rest), grammar) = (args.split_first()?, grammar());
    let is_config_file = Path::new(name).metadata().is_ok_and(|file| !file.is_dir());
    if name != "help" && grammar.find_subcommand(name).is_none() {
        return if is_config_file { None } else { suggest(name.to_str()?).map(Err) };
    }
    let mut words: Vec<&OsStr> = args.iter().map(AsRef::as_ref).collect();
    if let [names @ .., last] = &mut words[..]
        && *last == "-h"
        && names.iter().try_fold(&grammar, |parent, name| parent.find_subcommand(name)).is_some()
    {
        *last = OsStr::new("--help");
    }
    let matches = grammar.try_get_matches_from([OsStr::new("holdfast")].into_iter().chain(words));
    let parsed = matches.and_then(|matches| Subcommand::from_arg_matches(&matches));
    let mut flags = rest.iter().filter_map(|word| word.to_str()?.strip_prefix("--")).peekable();
    let fits_server =
        rest.is_empty() || rest == ["-"] || flags.peek().is_some() && flags.all(|it| is_shared_flag(name, it));
    if is_config_file && (fits_server || parsed.as_ref().is_err_and(clap::Error::use_stderr)) {
        return None;
    }
    Some(parsed.map_err(|error| {
        if error.use_stderr() {
            Outcome { errors: error.to_string(), ..Outcome::silent(Exit::Usage as u8) }
        } else {
            Outcome::with_output(error.to_string())
        }
    }))
}

/// The error for a word that is almost a subcommand. It has the exit code of a missing config file.
fn suggest(word: &str) -> Option<Outcome> {
    const MISTAKES_MAX: usize = 2;
    if word.starts_with('-') || word.contains(['/', '.']) {
        return None;
    }
    let grammar = public_grammar();
    let names = grammar.get_subcommands().map(Command::get_name);
    let (mistakes, name) = names.map(|name| (strsim::damerau_levenshtein(&word.to_lowercase(), name), name)).min()?;
    let message = format!("'{word}' is neither a subcommand nor a config file. Did you mean `holdfast {name}`?");
    (mistakes <= MISTAKES_MAX && word != name).then(|| Exit::NOT_DONE.because(message))
}

pub(super) fn completions(shell: Shell) -> Outcome {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut public_grammar(), "holdfast", &mut script);
    Outcome::with_output(String::from_utf8_lossy(&script).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flag_of_a_subcommand_is_a_setting_of_the_server() {
        grammar().debug_assert();
        for subcommand in grammar().get_subcommands() {
            let aliases = subcommand.get_arguments().filter_map(Arg::get_all_aliases).flatten();
            for flag in subcommand.get_arguments().filter_map(Arg::get_long).chain(aliases) {
                if is_shared_flag(subcommand.get_name().as_ref(), flag) {
                    continue;
                }
                let args = [format!("--{flag}").into(), "1".into()];
                let error = crate::config::Invocation::parse(&args, &mut std::io::empty()).expect_err(flag);
                assert!(error.to_string().starts_with("Unknown command-line option"), "{flag}: {error}");
            }
        }
    }
}
