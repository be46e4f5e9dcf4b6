//! Replaces HSETEX with commands that Redis 7.4 has. A replica drops a command that it lacks, and with it the whole
//! transaction.

use crate::data_types::value::Value;
use crate::database::keyspace::State;
use crate::storage::journal::Effect;

/// HSET and HPEXPIREAT for a request HSETEX; any other request as it is. `state` is that after the request's entry.
pub(super) fn split(request: Effect, state: &State) -> impl Iterator<Item = Effect> + use<> {
    let parts = if request.argv[0] == b"HSETEX" { parts(&request, state) } else { None };
    parts.is_none().then_some(request).into_iter().chain(parts.into_iter().flatten())
}

fn parts(request: &Effect, state: &State) -> Option<Vec<Effect>> {
    let (db, key) = (request.db, request.argv.get(1)?.as_slice());
    let words = &request.argv[2..];
    let start = words.iter().position(|word| word.eq_ignore_ascii_case(b"FIELDS"))?;
    let pairs = words.get(start + 2..)?;
    let expire = |field: &[u8], at: &[u8]| {
        let words: [&[u8]; 6] = [b"HPEXPIREAT", key, at, b"FIELDS", b"1", field];
        Effect { db, argv: Vec::from(words.map(<[u8]>::to_vec)) }
    };
    let mut argv = vec![b"HSET".to_vec(), key.to_vec()];
    argv.extend_from_slice(pairs);
    let mut parts = vec![Effect { db, argv }];
    let fields = pairs.iter().step_by(2).map(Vec::as_slice);
    match &words[..start] {
        [] => {}
        [option, at] if option.eq_ignore_ascii_case(b"PXAT") => {
            parts.extend(fields.map(|field| expire(field, at.as_slice())));
        }
        // HSET removes the deadlines, and only State knows them.
        [option] if option.eq_ignore_ascii_case(b"KEEPTTL") => {
            let Some(Value::Hash(hash)) = state.value(db, key) else { return Some(parts) };
            for field in fields {
                let Some(deadline) = hash.deadline(field) else { continue };
                parts.push(expire(field, deadline.to_unix(state.wall_offset_ms()).at_ms().to_string().as_bytes()));
            }
        }
        _ => return None,
    }
    Some(parts)
}
