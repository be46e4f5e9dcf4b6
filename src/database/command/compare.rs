//! Compare and delete without a script, in the spellings of Redis 8.4 (DELEX) and Valkey 9 (DELIFEQ). Compare and set
//! is an option of SET.

use super::args::{self, is};
use super::string::has_digest;
use super::{Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec};
use crate::data_types::value::StringValue;
use crate::database::keyspace::Typed;
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[DataCommand] = &[DELEX, DELIFEQ];

/// Clients without the permission to read a string must not be able to guess it.
const COMPARED: Access = Access::RW.union(Access::ACCESS).union(Access::DELETE);

const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);

const DELEX: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, COMPARED.union(Access::VARIABLE_FLAGS))],
        since: "8.4.0",
        summary: "Deletes a key, optionally only if its string equals, or does not equal, a value or a digest.",
        syntax: "key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]",
        ..Spec::new("delex", -2, Group::String, WRITE_FAST)
    },
    delex,
);

/// Texts and their order are those of Redis 8.4.
fn delex(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let key = cx.args[1];
    let deletes = match cx.args[2..] {
        [] => true,
        [condition, value] => match cx.keys.write(key) {
            None => false,
            Some(stored) => {
                const NO_STRING: &str = "ERR Key should be of string type if conditions are specified";
                let stored = StringValue::of(stored).ok_or(CommandError::Text(NO_STRING))?;
                if is(condition, "ifeq") {
                    stored.scalar() == *value
                } else if is(condition, "ifne") {
                    stored.scalar() != *value
                } else if is(condition, "ifdeq") {
                    has_digest(stored, value)?
                } else if is(condition, "ifdne") {
                    !has_digest(stored, value)?
                } else {
                    const UNKNOWN: &str = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
                    return Err(CommandError::Text(UNKNOWN));
                }
            }
        },
        _ => return Err(args::arity(&DELEX.spec)),
    };
    if !deletes && is(cx.args[2], "ifeq") {
        cx.keys.report(|events| events.owner_missing(key, cx.args[3]));
    }
    let owner = cx.args.get(3).copied().filter(|_| is(cx.args[2], "ifeq"));
    delete(cx, out, deletes, owner)
}

const DELIFEQ: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, COMPARED)],
        since: "9.0.0",
        summary: "Deletes a key if its string equals a value.",
        syntax: "key value",
        ..Spec::new("delifeq", 3, Group::String, WRITE_FAST)
    },
    |cx, out| {
        let value = cx.args[2];
        let equal = cx.keys.write_as::<StringValue>(cx.args[1])?.is_some_and(|stored| stored.scalar() == *value);
        if !equal {
            cx.keys.report(|events| events.owner_missing(cx.args[1], value));
        }
        delete(cx, out, equal, Some(value))
    },
);

/// `owner` is the value that the condition requires, if there is one.
fn delete(cx: &mut DataContext<'_>, out: &mut dyn Sink, condition_holds: bool, owner: Option<&[u8]>) -> CommandResult {
    let deleted = match owner {
        _ if !condition_holds => false,
        Some(owner) => cx.keys.delete_compared(cx.args[1], owner),
        None => cx.keys.delete(cx.args[1]),
    };
    if deleted {
        cx.keys.log(&[b"DEL", cx.args[1]]);
    }
    out.int(i64::from(deleted));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::{check, replay};

    #[test]
    fn delifeq_deletes_only_an_equal_value() {
        check(
            r#"
            A: DELIFEQ lock token
            A= :0
            A: SET lock token PX 1000
            A= +OK
            A: DELIFEQ lock other
            A= :0
            A: PTTL lock
            A= :1000
            A: DELIFEQ lock token
            A= :1
            A: EXISTS lock
            A= :0
            A: SET n 12
            A= +OK
            A: DELIFEQ n 012
            A= :0
            A: DELIFEQ n 12
            A= :1
            A: DELIFEQ n
            A= -ERR wrong number of arguments for 'delifeq' command
            "#,
        );
    }

    #[test]
    fn delex_deletes_on_condition() {
        check(
            r#"
            A: SET lock token
            A= +OK
            A: DELEX lock IFEQ other
            A= :0
            A: DELEX lock IFNE token
            A= :0
            A: DELEX lock foo token
            A= -ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE
            A: DELEX lock IFEQ
            A= -ERR wrong number of arguments for 'delex' command
            A: DELEX lock IFEQ token x
            A= -ERR wrong number of arguments for 'delex' command
            A: DELEX lock ifeq token
            A= :1
            A: DELEX lock IFNE token
            A= :0
            A: SET lock token
            A= +OK
            A: DELEX lock IFNE other
            A= :1
            A: DELEX lock
            A= :0
            A: SET lock token
            A= +OK
            A: DELEX lock
            A= :1
            "#,
        );
    }

    #[test]
    fn conditional_deletions_replay() {
        replay(
            r#"
            A: SET a 1
            A= +OK
            A: SET b 1 PX 100
            A= +OK
            A: DELEX a IFEQ 1
            A= :1
            A: DELIFEQ b 2
            A= :0
            "#,
        );
    }
}
