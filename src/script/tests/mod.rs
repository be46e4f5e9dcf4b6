//! Runs transcripts, recorded from Redis 7.0.15, on a bare VM with a stub server.

mod arguments;
mod bounds;
mod depth;
mod long_functions;
mod stub;
mod transcript;

use transcript::run;

#[test]
fn conversions_match_redis() {
    run(include_str!("../cases/conversions.case"));
}

#[test]
fn syntax_matches_redis() {
    run(include_str!("../cases/syntax.case"));
}

#[test]
fn error_texts_match_redis() {
    run(include_str!("../cases/errors.case"));
}

#[test]
fn sandbox_matches_redis() {
    run(include_str!("../cases/sandbox.case"));
}

#[test]
fn redis_table_matches_redis() {
    run(include_str!("../cases/redis-table.case"));
}

#[test]
fn bit_matches_redis() {
    run(include_str!("../cases/bit.case"));
}

#[test]
fn struct_matches_redis() {
    run(include_str!("../cases/struct.case"));
}

#[test]
fn cmsgpack_matches_redis() {
    run(include_str!("../cases/cmsgpack.case"));
}

#[test]
fn cjson_matches_redis() {
    run(include_str!("../cases/cjson.case"));
}

#[test]
fn scripts_of_valkey_and_later_versions_of_redis_work() {
    run(include_str!("../cases/later-versions.case"));
}
