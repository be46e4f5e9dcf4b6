//! Checks which requests the engine refuses, and how it counts them.

#[test]
fn refused_exec_discards_the_transaction() {
    crate::testing::transcript::check(
        r#"
        A: MULTI
        A= +OK
        A: EXEC x
        A= -EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command
        A: EXEC
        A= -ERR EXEC without MULTI
        A: MULTI
        A= +OK
        A: SET a 1
        A= +QUEUED
        B: MULTI
        B= +OK
        B: GET a
        B= +QUEUED
        C: MULTI
        C= +OK
        D: CONFIG SET maxmemory 1
        D= +OK
        A: EXEC
        A= -EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.
        A: PING
        A= +PONG
        B: EXEC
        B= [nil]
        C: PING
        C= +QUEUED
        C: SET a 1
        C= -OOM command not allowed when used memory > 'maxmemory'.
        C: EXEC
        C= -EXECABORT Transaction discarded because of previous errors.
        C: MULTI
        C= +OK
        C: GET a
        C= +QUEUED
        C: DISCARD
        C= +OK
        "#,
    );
}

#[test]
fn locks_can_be_renewed_and_released_above_maxmemory() {
    crate::testing::transcript::check(
        r#"
        A: SET lock token NX PX 1000
        A= +OK
        A: HSET reentrant owner 2
        A= :1
        A: PEXPIRE reentrant 1000
        A= :1
        A: SET permits 0
        A= +OK
        A: SET orders:42 token PX 1000
        A= +OK
        A: ZADD leases 1 owner
        A= :1
        A: CONFIG SET maxmemory 1
        A= +OK
        A: SET lock token IFEQ token PX 60000
        A= +OK
        A: PSETEX lock 60000 token
        A= +OK
        A: PSETEX lock 60000 other
        A~ -OOM .*
        A: ZADD leases XX 2 owner
        A= :0
        A: ZADD leases XX GT CH 3 owner
        A= :1
        A: HMSET reentrant owner 2
        A= +OK
        A: ZADD leases XX 4 owner 4 other
        A= :0
        A: ZINCRBY leases 1 owner
        A= "5"
        A: ZADD leases inf other 3 owner
        A~ -OOM .*
        A: ZADD leases 2 other
        A~ -OOM .*
        A: HSET reentrant owner 2
        A= :0
        A: HSET reentrant other 2
        A~ -OOM .*
        A: SET orders:42 token PX 60000
        A= +OK
        A: MULTI
        A= +OK
        A: PEXPIRE lock 60000
        A= +QUEUED
        A: PTTL lock
        A= +QUEUED
        A: EXEC
        A= [:1, :60000]
        A: MULTI
        A= +OK
        A: SET lock token XX PX 60000
        A= +QUEUED
        A: EVAL "return redis.call('PEXPIRE', KEYS[1], 60000)" 1 reentrant
        A= +QUEUED
        A: EXEC
        A= [+OK, :1]
        A: MULTI
        A= +OK
        A: SET new token PX 60000
        A~ -OOM .*
        A: DISCARD
        A= +OK
        A: SET lock other PX 60000
        A= -OOM command not allowed when used memory > 'maxmemory'.
        A: EVAL "return redis.call('HINCRBY', KEYS[1], ARGV[1], -1)" 1 reentrant owner
        A= :1
        A: EVAL "return redis.call('HINCRBY', KEYS[1], ARGV[1], 1)" 1 reentrant other
        A~ -OOM .*
        A: EVAL "return redis.call('INCRBY', KEYS[1], 1)" 1 permits
        A= :1
        A: INCR other
        A~ -OOM .*
        advance 1001
        A: GET lock
        A= "token"
        "#,
    );
}

/// As in Redis 7.0.15, the server also drops replies to earlier commands, and runs no command with that name.
#[test]
fn http_request_closes_the_connection() {
    let options = ["--rename-command GET post"];
    for request in ["POST / HTTP/1.1", "post", "hOsT: 127.0.0.1:6379"] {
        crate::testing::transcript::check_with(
            &options,
            &format!(
                r#"
                A: SET lock token
                A= +OK
                B: {request}
                B: FLUSHALL
                B! nothing
                C: MULTI
                C= +OK
                C: {request}
                C: FLUSHALL
                C: EXEC
                C! nothing
                A: EXISTS lock
                A= :1
                A: Host 127.0.0.1:6379
                A~ -ERR unknown command
                "#
            ),
        );
    }
}

#[test]
fn refused_requests_count_for_their_command() {
    crate::testing::transcript::check(
        r##"
        A: CONFIG RESETSTAT
        A= +OK
        A: ECHO
        A= -ERR wrong number of arguments for 'echo' command
        A: CONFIG GET
        A= -ERR wrong number of arguments for 'config|get' command
        A: CONFIG FOO
        A= -ERR unknown subcommand 'FOO'. Try CONFIG HELP.
        A: NOSUCH
        A~ -ERR unknown command.*
        A: SELECT 99
        A= -ERR DB index is out of range
        A: INFO commandstats
        A~ "# Commandstats\r\ncmdstat_echo:calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0\r\n.*
        A: INFO commandstats
        A~ .*cmdstat_select:calls=1,usec=0,usec_per_call=0.00,rejected_calls=0,failed_calls=1\r\n.*
        A: INFO commandstats
        A~ .*cmdstat_config|get:calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0\r\n.*
        A: INFO errorstats
        A= "# Errorstats\r\nerrorstat_ERR:count=5\r\n"
        "##,
    );
}

/// Bytes that are not UTF-8 are repeated, a line end becomes a space, and the text ends at a NUL byte.
#[test]
fn errors_repeat_the_request_byte_for_byte() {
    crate::testing::transcript::check(
        r##"
        A: "a\xff\x80\x00b" "c\xfe\nd" "\x00"
        A~ -ERR unknown command \'a\xff\x80\', with args beginning with: \'c\xfe d\' \'\'
        A: CONFIG "\xff\x00b"
        A= -ERR unknown subcommand \'\xff\'. Try CONFIG HELP.
        A: CONFIG SET "\xff\x00b" 1
        A= -ERR Unknown option or number of arguments for CONFIG SET - \'\xff\'
        A: ACL SETUSER u "+\xff"
        A= -ERR Error in ACL SETUSER modifier \'+\xff\': Unknown command or category name in ACL
        A: CLIENT TRACKING ON BCAST PREFIX "\xff" PREFIX "\xffb"
        A= -ERR Prefix \'\xff\' overlaps with another provided prefix \'\xffb\'. Prefixes for a single client must not overlap.
        A: MULTI
        A= +OK
        A: EXPIRE k 1 "\xff"
        A= +QUEUED
        A: EXEC
        A= [-ERR Unsupported option \xff]
        A: EXEC "\xff"
        A= -EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command
        "##,
    );
}

#[test]
fn request_that_is_too_long_for_the_journal_is_refused() {
    let (mut stage, _journal) = crate::testing::transcript::Stage::with_flaky_journal(crate::config::Config::default());
    // The operating system provides the memory only when it is used.
    stage.send("A", vec![b"SET".to_vec(), b"k".to_vec(), vec![0; 2 << 30]]);
    stage.play("A~ -ERR The changes exceed 2 GB.*");
}
