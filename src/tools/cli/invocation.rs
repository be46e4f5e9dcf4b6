//! Tells a subcommand from a command line of the server, and gives help, suggestions and completions.

use super::arguments::Subcommand;
use super::outcome::{Exit, Outcome};
use clap::{Arg, ArgAction, Command, CommandFactory, FromArgMatches};
use clap_complete::Shell;
use std::ffi::{OsStr, OsString};
use std::path::Path;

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
/// The name of a subcommand never means a config file, so that no file in the current directory can change a command.
pub(super) fn parse(args: &[OsString]) -> Option<Result<Subcommand, Outcome>> {
    let (name, grammar) = (args.first()?, grammar());
    if name != "help" && grammar.find_subcommand(name).is_none() {
        let is_config_file = Path::new(name).metadata().is_ok_and(|file| !file.is_dir());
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
    fn grammar_is_consistent() {
        grammar().debug_assert();
    }
}
