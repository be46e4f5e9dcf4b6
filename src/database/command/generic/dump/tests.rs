//! Transcripts recorded from Redis 7.0.15.

use crate::testing::transcript::{check, replay};

#[test]
fn dump_and_restore_match_redis() {
    check(
        r#"
            A: DUMP none
            A= nil
            A: SET k abc
            A= +OK
            A: DUMP k
            A= "\x00\x03abc\n\x00\xd9\xac0=Ar\xa2\xe2"
            A: RESTORE k 0 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2"
            A= -BUSYKEY Target key name already exists.
            A: RESTORE k x bad
            A= -BUSYKEY Target key name already exists.
            A: RESTORE none x bad
            A= -ERR value is not an integer or out of range
            A: RESTORE none -1 bad
            A= -ERR Invalid TTL value, must be >= 0
            A: RESTORE none 0 bad
            A= -ERR DUMP payload version or checksum are wrong
            A: RESTORE none 0 "\x00\x03abd\x0a\x00\xd9\xac0=Ar\xa2\xe2"
            A= -ERR DUMP payload version or checksum are wrong
            A: RESTORE none 0 bad FOO
            A= -ERR syntax error
            A: RESTORE none 0 bad IDLETIME
            A= -ERR syntax error
            A: RESTORE none 0 bad IDLETIME -1
            A= -ERR Invalid IDLETIME value, must be >= 0
            A: RESTORE none 0 bad IDLETIME 5 FREQ 3
            A= -ERR syntax error
            A: RESTORE none 0 bad FREQ 300
            A= -ERR Invalid FREQ value, must be >= 0 and <= 255
            A: RESTORE copy 5000 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" IDLETIME 50
            A= +OK
            A: OBJECT IDLETIME copy
            A= :50
            A: GET copy
            A= "abc"
            A: PTTL copy
            A= :5000
            A: RESTORE copy 0 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" REPLACE FREQ 5
            A= +OK
            A: PTTL copy
            A= :-1
            A: RESTORE copy 1700000009000 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" REPLACE ABSTTL
            A= +OK
            A: PEXPIRETIME copy
            A= :1700000009000
            "#,
    );
}

#[test]
fn restore_with_a_passed_deadline_deletes_the_key() {
    replay(
        r#"
            A: SET k v
            A= +OK
            A: RESTORE k 1 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" ABSTTL
            A= -BUSYKEY Target key name already exists.
            B: SUBSCRIBE __keyevent@0__:del
            B~ ["subscribe"
            A: CONFIG SET notify-keyspace-events EA
            A= +OK
            A: RESTORE k 1 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" ABSTTL REPLACE
            A= +OK
            A: EXISTS k
            A= :0
            B= ["message", "__keyevent@0__:del", "k"]
            A: RESTORE k 1 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" ABSTTL
            A= +OK
            A: RESTORE k 9223372036854775807 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2"
            A= +OK
            A: EXISTS k
            A= :0
            B! nothing
            A: RESTORE k 50 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" IDLETIME 3
            A= +OK
            A: RESTORE w 1700000009000 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" ABSTTL REPLACE
            A= +OK
            "#,
    );
}

#[test]
fn restore_publishes_an_event() {
    check(
        r#"
            A: CONFIG SET notify-keyspace-events EAn
            A= +OK
            B: PSUBSCRIBE __keyevent*
            B~ ["psubscribe"
            A: RESTORE k 0 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2"
            A= +OK
            B= ["pmessage", "__keyevent*", "__keyevent@0__:new", "k"]
            B= ["pmessage", "__keyevent*", "__keyevent@0__:restore", "k"]
            A: RESTORE k 0 "\x00\x03abc\x0a\x00\xd9\xac0=Ar\xa2\xe2" REPLACE
            A= +OK
            B= ["pmessage", "__keyevent*", "__keyevent@0__:new", "k"]
            B= ["pmessage", "__keyevent*", "__keyevent@0__:restore", "k"]
            "#,
    );
}

#[test]
fn restore_refuses_a_short_payload_that_takes_much_memory() {
    check(
        r#"
            A: EVAL "for i = 1, 50000 do redis.call('rpush', 'list', 1) end" 0
            A= nil
            A: EVAL "return redis.call('restore', 'copy', 0, redis.call('dump', 'list'))" 0
            A~ -ERR the payload is too large after decompression
            A: SETRANGE text 2000000 x
            A= :2000001
            A: EVAL "return redis.call('restore', 'copy', 0, redis.call('dump', 'text'))" 0
            A~ -ERR the payload is too large after decompression
            "#,
    );
}
