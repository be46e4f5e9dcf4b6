//! Commands of Redis and Valkey that holdfast lacks; those of Redis 7.0.15 with their ACL categories.
//!
//! Rules written for Redis may name them: `-psync` must not prevent the server from starting, and ACL LIST must mean
//! the same in both servers. For commands that holdfast has, their own declaration applies.

/// Names, grouped by their categories. A container precedes its subcommands.
pub(super) const FOREIGN: &[(&[&str], &[&str])] = &[
    (&["slow"], &["module"]),
    (&["admin", "slow", "dangerous"], &["module|load", "module|loadex", "module|unload", "psync"]),
    (&["keyspace", "write", "slow", "dangerous"], &["restore-asking"]),
];

/// Commands and categories of Redis 6.2 to 8.12 and of Valkey up to 9.2 that Redis 7.0 lacks, separated by spaces. A
/// rule that names one changes nothing, because no client can run such a command. They are not in the catalog: ACL LIST
/// would then name them, and neither Redis 7.0 nor an older node could read that.
const OF_OTHER_VERSIONS: &str = "\
    @array @bloom @cms @cuckoo @json @pathhash @search @tdigest @timeseries @topk \
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop \
    arring arscan arseek arset \
    acl|delrole acl|digest acl|getrole acl|roles acl|setrole client|import-source config|info script|show \
    backup backup|abort backup|cleanup backup|help backup|list backup|seal backup|start backup|status \
    bitconvert bitrangeintarray bitroarop bless bless|clear bless|get bless|scan bless|set \
    blmovem lmovem bzmove zmove zmovemember \
    himport himport|discard himport|discardall himport|prepare himport|set \
    phdel phget phgetall phmget phmset phpathcount phpathdel phpathexists phpathscan phprefixes phscan phset \
    saddex sdiffcard sexpire sexpireat sexpiretime sflush spersist spexpire spexpireat spexpiretime spttl sttl \
    sunioncard \
    cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations cluster|migrateslots cluster|migration \
    cluster|slot-stats cluster|syncslots clusterscan trimslots \
    commandlog commandlog|get commandlog|help commandlog|len commandlog|reset \
    hotkeys hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop \
    host: increx post stralgo \
    vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim \
    xackdel xcfgset xdelex xidmprecord xnack";

/// Whether only versions other than Redis 7.0 have this command, subcommand or `@category`.
pub(super) fn is_of_other_versions(name: &[u8]) -> bool {
    OF_OTHER_VERSIONS.split(' ').any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}

/// Whether Redis or Valkey has a command with this name that holdfast may lack.
pub(crate) fn is_foreign_command(name: &[u8]) -> bool {
    let mut names = FOREIGN.iter().flat_map(|(_, names)| *names);
    let is_known = is_of_other_versions(name) || names.any(|known| known.as_bytes().eq_ignore_ascii_case(name));
    is_known && !name.starts_with(b"@") && !name.contains(&b'|')
}
