//! Transcripts of ACL commands, and of commands that users lack the permission for.

use crate::testing::transcript::{Stage, check, check_with};

#[test]
fn permissions_are_checked_for_commands_keys_and_channels() {
    check(
        r#"
        A: ACL SETUSER u on nopass +eval +get ~k* +multi +exec +select|0 +publish +acl|whoami
        A= +OK
        B: AUTH u x
        B= +OK
        B: ACL WHOAMI
        B= "u"
        B: SET a b
        B= -NOPERM this user has no permissions to run the 'set' command
        B: GET a
        B= -NOPERM this user has no permissions to access one of the keys used as arguments
        B: GET k
        B= nil
        B: SELECT 0
        B= +OK
        B: SELECT 1
        B= -NOPERM this user has no permissions to run the 'select' command
        B: PUBLISH a b
        B= -NOPERM this user has no permissions to access one of the channels used as arguments
        B: CONFIG GET x
        B= -NOPERM this user has no permissions to run the 'config|get' command
        B: CLIENT KILL
        B= -ERR wrong number of arguments for 'client|kill' command
        B: EVAL "return redis.call('set','a','b')" 0
        B~ -ERR The user executing the script can't run this command or subcommand script: .*
        B: EVAL "return redis.call('get','a')" 0
        B~ -ERR The user executing the script can't access at least one of the keys mentioned in the command arguments .*
        B: EVAL "return redis.pcall('publish','a','b')" 0
        B= -ERR The user executing the script can't publish to the channel mentioned in the command
        B: EVAL "return {redis.acl_check_cmd('get','k'), redis.acl_check_cmd('get','a'), redis.acl_check_cmd('set','k','v')}" 0
        B= [:1, nil, nil]
        B: MULTI
        B= +OK
        B: GET a
        B= -NOPERM this user has no permissions to access one of the keys used as arguments
        B: EXEC
        B= -EXECABORT Transaction discarded because of previous errors.
        A: INFO stats
        A~ .*acl_access_denied_auth:0\r\nacl_access_denied_cmd:4\r\nacl_access_denied_key:3\r\nacl_access_denied_channel:2.*
        "#,
    );
}

#[test]
fn exec_checks_permissions_again() {
    check(
        r#"
        A: ACL SETUSER u on nopass +@all ~* &*
        A= +OK
        B: AUTH u x
        B= +OK
        B: MULTI
        B= +OK
        B: GET k1
        B= +QUEUED
        B: SET k2 v
        B= +QUEUED
        B: PUBLISH a b
        B= +QUEUED
        B: PING
        B= +QUEUED
        A: ACL SETUSER u -get resetkeys ~k1 resetchannels
        A= +OK
        B: EXEC
        B~ [-NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: no permission to execute the command or subcommand, -NOPERM .* reason: no permission to touch the specified keys, -NOPERM .* reason: no permission to access one of the channels used as arguments, +PONG]
        A: ACL LOG 1
        A~ [["count", :1, "reason", "channel", "context", "multi", "object", "a", "username", "u", "age-seconds", "0", "client-info", "id=2 addr=.* cmd=exec user=u .*", "entry-id", :2, "timestamp-created", :1.*, "timestamp-last-updated", :1.*]]
        "#,
    );
}

#[test]
fn connections_close_when_their_user_is_removed_or_loses_a_subscribed_channel() {
    check(
        r#"
        A: ACL SETUSER u on nopass +@all ~* &a &b*
        A= +OK
        B: AUTH u x
        B= +OK
        B: SUBSCRIBE a b1
        B= ["subscribe", "a", :1]
        B= ["subscribe", "b1", :2]
        A: ACL SETUSER u &c
        A= +OK
        A: PUBLISH b1 m
        A= :1
        B= ["message", "b1", "m"]
        A: ACL SETUSER u resetchannels &a &b1
        A= +OK
        A: PUBLISH b1 m
        A= :1
        B= ["message", "b1", "m"]
        A: ACL SETUSER u resetchannels &a
        A= +OK
        A: PUBLISH b1 m
        A= :0
        A: PUBLISH a m
        A= :0
        C: AUTH u x
        C= +OK
        C: CLIENT SETNAME doomed
        C= +OK
        D: AUTH u x
        D= +OK
        D: MULTI
        D= +OK
        D: ACL DELUSER u
        D= +QUEUED
        D: GET k
        D= +QUEUED
        D: EXEC
        D~ [:1, -NOPERM ACLs rules changed .*
        A: CLIENT KILL USER u
        A= -ERR No such user 'u'
        A: ACL DELUSER nosuch default
        A= -ERR The 'default' user cannot be removed
        A: ACL USERS
        A= ["default"]
        "#,
    );
}

#[test]
fn sort_by_other_keys_needs_the_right_to_read_all_keys() {
    check(
        r#"
        A: RPUSH k 1
        A= :1
        A: ACL SETUSER s on nopass +sort +sort_ro ~k %W~*
        A= +OK
        B: AUTH s x
        B= +OK
        B: SORT k BY nosort
        B= ["1"]
        B: SORT k BY w*
        B= -ERR BY option of SORT denied due to insufficient ACL permissions.
        B: SORT k GET #
        B= -ERR GET option of SORT denied due to insufficient ACL permissions.
        B: SORT_RO k foo BY w*
        B= -ERR syntax error
        A: ACL SETUSER s "(+sort_ro %R~*)"
        A= +OK
        B: SORT k BY w* GET #
        B= -ERR BY option of SORT denied due to insufficient ACL permissions.
        A: ACL SETUSER s %R~*
        A= +OK
        B: SORT k BY w* GET #
        B= ["1"]
        "#,
    );
}

#[test]
fn the_password_of_the_default_user_is_requirepass() {
    check_with(
        &["--requirepass", "x"],
        r#"
        A: PING
        A= -NOAUTH Authentication required.
        A: HELLO 3 AUTH default y
        A= -WRONGPASS invalid username-password pair or user is disabled.
        A: AUTH x
        A= +OK
        A: ACL LIST
        A= ["user default on #2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881 ~* &* +@all"]
        A: ACL LOG
        A~ [["count", :1, "reason", "auth", "context", "toplevel", "object", "HELLO", "username", "default", .*
        A: ACL SETUSER default >y
        A= +OK
        B: AUTH y
        B= +OK
        A: CONFIG SET requirepass z
        A= +OK
        A: ACL LIST
        A= ["user default on #594e519ae499312b29433b7dd8a97ff068defcba9755b6d5d00e84c524d67b06 ~* &* +@all"]
        A: ACL SETUSER default nopass
        A= +OK
        C: PING
        C= +PONG
        C: AUTH z
        C~ -ERR AUTH <password> called without any password configured .*
        A: ACL SETUSER default off
        A= +OK
        D: PING
        D= -NOAUTH Authentication required.
        "#,
    );
}

#[test]
fn users_are_loaded_from_options_and_files() {
    check_with(
        &["--user", "a", "on", "nopass", "+get", "~*", "--user", "default", "on", ">p", "+@all", "~*"],
        r#"
        A: ACL WHOAMI
        A= -NOAUTH Authentication required.
        A: AUTH p
        A= +OK
        A: ACL USERS
        A= ["a", "default"]
        A: ACL LOAD
        A~ -ERR This Redis instance is not configured to use an ACL file. You may want to specify .*
        "#,
    );
    let path = std::env::temp_dir().join(format!("holdfast-{}.acl", std::process::id()));
    std::fs::write(&path, "user a on nopass +@all ~*\n").expect("written");
    let name = path.to_str().expect("text");
    let mut stage = crate::testing::transcript::Stage::with_options(&["--aclfile", name]);
    stage.play(
        r#"
        A: ACL LIST
        A= ["user a on nopass ~* resetchannels +@all", "user default on nopass ~* &* +@all"]
        A: ACL SETUSER b on nopass
        A= +OK
        B: AUTH b x
        B= +OK
        A: ACL SAVE
        A= +OK
        A: ACL SETUSER b +get
        A= +OK
        A: ACL LOAD
        A= +OK
        A: ACL LIST
        A= ["user a on nopass ~* resetchannels +@all", "user b on nopass resetchannels -@all", "user default on nopass ~* &* +@all"]
        "#,
    );
    stage.play("A: ACL SETUSER b %RW~* ~key\nA= +OK\nA: ACL SAVE\nA= +OK\nA: ACL LOAD\nA= +OK");
    std::fs::write(&path, "user a onn\n").expect("written");
    stage.play("A: ACL LOAD\nA~ -ERR .*:1: Syntax error. .*:1: check word 3, 'onn'. WARNING: ACL errors detected.*");
    std::fs::remove_file(&path).expect("removed");
    stage.play("A: ACL LOAD\nA~ -ERR Error loading ACLs, opening file '.*': No such file or directory");
}

#[test]
fn server_does_not_start_with_invalid_users() {
    use crate::config::{Config, Invocation};
    use crate::execution::engine::{Engine, NoEnvironment};
    use crate::execution::server_commands::FAMILIES;
    use std::sync::Arc;
    let start = |options: &[&str]| {
        let options: Vec<std::ffi::OsString> = options.iter().map(Into::into).collect();
        let Ok(Invocation::Serve(config)) = Invocation::parse(&options, &mut std::io::empty()) else {
            panic!("{options:?}")
        };
        let config: Config = *config;
        let clock = Arc::new(crate::base::time::Clock::manual(crate::testing::transcript::BEGINNING));
        let journal = Box::new(crate::storage::journal::Memory::new());
        Engine::new(config, clock, journal, Arc::default(), Arc::new(NoEnvironment), FAMILIES).err().expect("a refusal")
    };
    let error = start(&["--port", "1", "--user", "foo", "onn"]);
    assert_eq!(error, "Command line: 'user \"foo\" ...': Error in user declaration 'onn': Syntax error");
    assert!(start(&["--user", "foo", "--user", "foo"]).contains("Duplicate user found"));
    assert!(start(&["--user", "foo", "--aclfile", "x"]).contains("but not both"));
    assert!(
        start(&["--aclfile", "/nosuch/x"]).starts_with("Aborting Redis startup because of ACL errors: Error loading")
    );
}

#[test]
fn categories_passwords_and_dry_runs() {
    check(
        r#"
        A: ACL CAT
        A= ["keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting"]
        A: ACL CAT Transaction
        A= ["multi", "exec", "discard", "watch", "unwatch"]
        A: ACL CAT foo
        A= -ERR Unknown category 'foo'
        A: ACL CAT a b
        A= -ERR unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.
        A: ACL GENPASS 0
        A~ -ERR ACL GENPASS argument must be the number of bits .*
        A: ACL GENPASS x
        A= -ERR value is not an integer or out of range
        A: ACL GENPASS 4097
        A~ -ERR ACL GENPASS .*
        A: ACL SETUSER u (+get ~a &c) +@all -config|set %R~k
        A= +OK
        A: HELLO 3
        A~ {.*
        A: ACL GETUSER u
        A= {"flags": ~["off"], "passwords": [], "commands": "+@all -config|set", "keys": "%R~k", "channels": "", "selectors": [{"commands": "-@all +get", "keys": "~a", "channels": "&c"}]}
        A: ACL GETUSER v
        A= nil
        A: ACL DRYRUN v GET a
        A= -ERR User 'v' not found
        A: ACL DRYRUN u NOSUCH a
        A= -ERR Command 'NOSUCH' not found
        A: ACL DRYRUN u GET
        A= -ERR wrong number of arguments for 'get' command
        A: ACL DRYRUN u GET a
        A= +OK
        A: ACL DRYRUN u SET k v
        A= "This user has no permissions to access the 'k' key"
        A: ACL DRYRUN u config set a b
        A= "This user has no permissions to run the 'config|set' command"
        A: ACL DRYRUN u PUBLISH x m
        A= "This user has no permissions to access the 'x' channel"
        A: ACL SETUSER open "(a'b)" "+get|a\x00b"
        A= +OK
        A: ACL GETUSER open
        A~ {"flags": ~["off"], "passwords": [], "commands": "-@all +get|a", .*
        A: ACL SETUSER "a b"
        A= -ERR Usernames can't contain spaces or null characters
        A: ACL SETUSER open "(~a) +get)"
        A= -ERR Error in ACL SETUSER modifier '(~a) +get)': Syntax error
        A: ACL SETUSER "" on
        A= -ERR Usernames can't be empty
        "#,
    );
    let mut stage = crate::testing::transcript::Stage::new();
    for (bits, digits) in [("256", 64), ("5", 2), ("1", 1), ("4096", 1024)] {
        stage.send("A", vec![b"ACL".to_vec(), b"GENPASS".to_vec(), bits.into()]);
        assert_eq!(stage.next_reply("A").expect("a reply").len(), digits + 2);
    }
}

/// The reply of a command that compares the value shows whether a guess is right.
#[test]
fn commands_that_compare_the_value_need_the_right_to_read() {
    check(
        r#"
        A: ACL SETUSER w on nopass +@all %W~k*
        A= +OK
        A: SET k secret
        A= +OK
        W: AUTH w x
        W= +OK
        W: SET k guess GET
        W= -NOPERM this user has no permissions to access one of the keys used as arguments
        W: SET k guess PX 100 IFEQ secret
        W= -NOPERM this user has no permissions to access one of the keys used as arguments
        W: SET k guess ifne secret
        W= -NOPERM this user has no permissions to access one of the keys used as arguments
        W: DELIFEQ k secret
        W= -NOPERM this user has no permissions to access one of the keys used as arguments
        W: UNLOCK k secret
        W= -NOPERM this user has no permissions to access one of the keys used as arguments
        W: DELEX k IFEQ secret
        W= -NOPERM this user has no permissions to access one of the keys used as arguments
        W: DELEX k IFNE secret
        W= -NOPERM this user has no permissions to access one of the keys used as arguments
        W: EVAL "return redis.acl_check_cmd('set', 'k', 'v', 'IFEQ', 'secret')" 0
        W= nil
        A: ACL DRYRUN w SET k guess IFEQ secret
        A~ "This user has no permissions to access the 'k' key.*
        A: ACL DRYRUN w DELEX k IFEQ secret
        A~ "This user has no permissions to access the 'k' key.*
        A: ACL DRYRUN w DELEX k
        A= +OK
        A: COMMAND GETKEYSANDFLAGS SET k guess IFNE secret
        A= [["k", [+RW, +access, +update]]]
        A: COMMAND GETKEYSANDFLAGS DELEX k IFEQ secret
        A= [["k", [+RW, +access, +delete]]]
        A: COMMAND GETKEYSANDFLAGS DELEX k
        A= [["k", [+RM, +delete]]]
        W: SET k other XX
        W= +OK
        W: DELEX k
        W= :1
        "#,
    );
}

#[test]
fn script_can_check_a_request_with_too_few_arguments() {
    let mut stage = Stage::new();
    stage.play("A: ACL SETUSER u on nopass +@all ~key resetchannels &channel\nA= +OK\nB: AUTH u x\nB= +OK");
    let commands = stage.engine.commands();
    for name in (0..commands.count()).map(|id| commands.name(id).replace('|', " ")) {
        for arguments in 0..7 {
            let request = name.clone() + &" 2".repeat(arguments);
            stage.play(&format!("B: EVAL \"pcall(redis.acl_check_cmd, unpack(ARGV))\" 0 {request}\nB= nil"));
        }
    }
}

#[test]
fn blocked_commands_end_when_their_permission_is_revoked() {
    check(
        r#"
        A: ACL SETUSER u on nopass +@all ~kept ~list ~job
        A= +OK
        A: LOCK job a PX 60000
        A~ :
        B: AUTH u x
        B= +OK
        C: AUTH u x
        C= +OK
        D: AUTH u x
        D= +OK
        B: BLPOP list 0
        C: LOCK job c PX 60000 BLOCK 0
        D: BLPOP kept 0
        A: ACL SETUSER u resetkeys ~kept
        A= +OK
        B= -NOPERM this user has no permissions to access one of the keys used as arguments
        C= -NOPERM this user has no permissions to access one of the keys used as arguments
        D! nothing
        A: RPUSH list element
        A= :1
        A: UNLOCK job a
        A= :1
        A: EXISTS list job
        A= :1
        A: ACL SETUSER u -blpop
        A= +OK
        D= -NOPERM this user has no permissions to run the 'blpop' command
        "#,
    );
}

#[test]
fn broadcasts_name_only_keys_that_the_user_may_read() {
    check(
        r#"
        A: ACL SETUSER u on nopass +@all ~app:* %W~inbox:*
        A= +OK
        B: HELLO 3 AUTH u x
        B~ {.*
        B: CLIENT TRACKING ON BCAST
        B= +OK
        A: MSET app:1 a inbox:1 a other a
        A= +OK
        B= >["invalidate", ["app:1"]]
        A: SET other b
        A= +OK
        B! nothing
        "#,
    );
}
