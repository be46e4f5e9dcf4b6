//! Converts FUNCTION commands of an append-only file to changes of the libraries.

use crate::data_types::rdb;
use crate::database::effect::Effect;
use crate::database::keyspace::LibraryChange;
use crate::script;
use crate::storage::journal::Effects;

/// The name that a library declares.
pub(super) fn name_of(code: &[u8]) -> Result<Vec<u8>, String> {
    script::library_name(code).map_err(|error| format!("a library of functions: {}", error.escape_ascii()))
}

/// Adds the effects of a FUNCTION command.
pub(super) fn push_function(effects: &mut Effects, argv: &[Vec<u8>]) -> Result<(), String> {
    let subcommand = argv.get(1).map(|word| word.to_ascii_uppercase()).unwrap_or_default();
    match (subcommand.as_slice(), &argv[argv.len().min(2)..]) {
        (b"LOAD", [.., code]) => load(effects, code)?,
        (b"DELETE", [name]) => Effect::Library(LibraryChange::Delete(name)).push_to(0, effects),
        (b"FLUSH", _) => Effect::Library(LibraryChange::Flush).push_to(0, effects),
        (b"RESTORE", [sealed, policy @ ..]) => {
            let payload = rdb::unseal(sealed).ok_or("FUNCTION RESTORE of a damaged payload")?;
            let codes = rdb::read_libraries(payload).map_err(|error| format!("FUNCTION RESTORE: {error}"))?;
            if policy.iter().any(|word| word.eq_ignore_ascii_case(b"FLUSH")) {
                Effect::Library(LibraryChange::Flush).push_to(0, effects);
            }
            codes.iter().try_for_each(|code| load(effects, code))?;
        }
        _ => return Err("FUNCTION with words that change no library".to_owned()),
    }
    Ok(())
}

fn load(effects: &mut Effects, code: &[u8]) -> Result<(), String> {
    Effect::Library(LibraryChange::Load { name: &name_of(code)?, code }).push_to(0, effects);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(words: &[&[u8]]) -> Result<Vec<String>, String> {
        let mut effects = Effects::default();
        let argv: Vec<_> = words.iter().map(|word| word.to_vec()).collect();
        push_function(&mut effects, &argv)?;
        Ok(effects.iter().map(|effect| effect.argv[1..].join(&b' ').escape_ascii().to_string()).collect())
    }

    #[test]
    fn function_commands_become_changes_of_libraries() {
        let code: &[u8] = b"#!lua name=one\nreturn";
        assert_eq!(changes(&[b"FUNCTION", b"load", b"REPLACE", code]).unwrap(), ["LOAD one #!lua name=one\\nreturn"]);
        assert_eq!(changes(&[b"FUNCTION", b"DELETE", b"one"]).unwrap(), ["DELETE one"]);
        assert_eq!(changes(&[b"FUNCTION", b"FLUSH", b"ASYNC"]).unwrap(), ["FLUSH"]);
        let mut payload = vec![rdb::FUNCTION];
        rdb::push_string(&mut payload, code, rdb::Strings::Compressed);
        let sealed = rdb::seal(payload);
        let restored = ["FLUSH", "LOAD one #!lua name=one\\nreturn"];
        assert_eq!(changes(&[b"FUNCTION", b"RESTORE", &sealed, b"flush"]).unwrap(), restored);
        assert_eq!(changes(&[b"FUNCTION", b"RESTORE", &sealed]).unwrap(), restored[1..]);
    }

    #[test]
    fn other_function_commands_are_refused() {
        for words in [&[&b"FUNCTION"[..]][..], &[b"FUNCTION", b"LIST"], &[b"FUNCTION", b"LOAD", b"no name"]] {
            changes(words).unwrap_err();
        }
        changes(&[b"FUNCTION", b"RESTORE", b"cut"]).unwrap_err();
    }
}
