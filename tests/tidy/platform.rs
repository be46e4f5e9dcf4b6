//! Portability: only the module `platform` may use what only Linux has.

use crate::Rule;
use crate::source::{Tree, words};

/// The usual names. `redis-tests/platforms` finds all others, because it compiles the code for macOS.
const LINUX_WORDS: &[&str] = &[
    "CLOCK_BOOTTIME",
    "NOSIGNAL",
    "RDHUP",
    "RUSAGE_THREAD",
    "epoll",
    "eventfd",
    "fallocate",
    "gettid",
    "linux",
    "posix_fadvise",
    "posix_fallocate",
    "prctl",
    "set_tcp_cork",
    "set_tcp_quickack",
    "set_tcp_user_timeout",
    "statfs",
    "syncfs",
    "target_os",
    "timerfd",
];

/// The starts of strings that name files of the kernel. No compiler finds these.
const LINUX_PATHS: &[&str] = &["\"/proc/", "\"/sys/"];

pub(crate) const RULES: &[Rule] = &[Rule {
    name: "Only the module `platform` uses calls and files that only Linux has",
    why: "there each of them has a second version for macOS",
    check: linux_uses,
    bad: &[
        &[("src/node/net/timer.rs", "use nix::sys::timerfd::TimerFd;")],
        &[("src/base/time.rs", "#[cfg(target_os = \"macos\")]\nfn f() {}")],
        &[("src/base/time.rs", "fn f() { read(\"/proc/uptime\") }")],
    ],
    good: &[
        &[("src/base/platform/linux/clock.rs", "use nix::sys::timerfd::TimerFd;\nfn f() { read(\"/proc/uptime\") }")],
        &[("src/base/time.rs", "// No timerfd.\n#[cfg(test)]\nmod tests {\n fn f() { read(\"/proc/uptime\") }\n}")],
    ],
}];

fn linux_uses(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.rust().filter(|file| !file.test && !file.path.starts_with("src/base/platform/")) {
        let lines = (1..).zip(file.shipped.lines().zip(file.text.lines()));
        for (number, (code, text)) in lines.filter(|(_, (code, _))| !code.trim().is_empty()) {
            let word = words(code).map(|(_, word)| word).find(|word| LINUX_WORDS.contains(word));
            let found = word.or_else(|| LINUX_PATHS.iter().copied().find(|path| text.contains(path)));
            violations.extend(found.map(|found| format!("{}:{number}: `{found}`", file.path)));
        }
    }
    violations
}
