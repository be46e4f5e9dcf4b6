//! Help, suggestions and completions.

use super::{client, run, with_default_signals};
use crate::harness::free_port;

#[test]
fn short_flag_is_help_only_when_it_stands_alone() {
    let port = free_port();
    for name in ["", "lock", "locks", "unlock", "status", "members", "members add", "members set", "failover", "backup"]
    {
        for words in [format!("help {name}"), format!("{name} -h"), format!("{name} --help")] {
            let help = run(&mut client(port, &words));
            assert!(help.code == 0 && help.output.contains(&format!("Usage: holdfast {name}")), "{words}: {help:?}");
        }
    }
    for words in ["lock -h 127.0.0.1 k -- true", "backup file -h", "status -h 127.0.0.1", "-h 127.0.0.1 status"] {
        run(&mut client(port, words)).assert_failure(64, "-h");
    }
}

#[test]
fn export_aof_has_help() {
    for words in ["help export-aof", "export-aof -h", "export-aof --help"] {
        let help = run(&mut client(free_port(), words));
        assert!(help.code == 0 && help.output.contains("Usage: holdfast export-aof DIR"), "{words}: {help:?}");
    }
}

#[test]
fn help_of_each_subcommand_has_its_exit_codes() {
    for name in ["lock", "locks", "unlock", "status", "members", "failover", "backup", "audit", "migrate", "agent"] {
        let help = run(&mut client(free_port(), &format!("help {name}"))).output;
        assert!(help.to_lowercase().contains("exit code") && help.contains("  64 "), "{name}: {help}");
        assert_eq!(help.contains("the backup cannot be written"), name == "backup", "{name}");
    }
}

#[test]
fn mistyped_subcommand_gets_a_suggestion() {
    let port = free_port();
    for (words, name) in
        [("lokc k -- true", "lock"), ("member add a", "members"), ("STATUS", "status"), ("hlep", "help")]
    {
        run(&mut client(port, words)).assert_failure(1, &format!("Did you mean `holdfast {name}`?"));
    }
    run(&mut client(port, "lock.conf")).assert_failure(1, "can't open config file");
}

#[test]
fn bash_completes_the_public_subcommands() {
    let script = r#"eval "$("$0" completions bash)"; COMP_WORDS=(holdfast lo); COMP_CWORD=1
        _holdfast holdfast lo holdfast; echo "${COMPREPLY[@]}""#;
    run(with_default_signals("bash").args(["-c", script, env!("CARGO_BIN_EXE_holdfast")])).assert_is(0, "lock locks\n");
}
