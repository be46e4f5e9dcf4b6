//! The limits of the control group of this process, which a container or a systemd unit sets.

use std::fs::read_to_string;
use std::path::Path;

/// The memory above which the kernel kills this process; `None` without such a limit.
pub(crate) fn memory_limit_bytes() -> Option<u64> {
    let limit = lowest_memory_limit(&read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"));
    // Version 1 shows a huge number instead of no limit.
    limit.filter(|bytes| *bytes < super::process::machine_memory_bytes())
}

/// The limits of all enclosing groups apply, too. A container may see its own group as the root of `mount`, although
/// `groups` has its path on the host.
fn lowest_memory_limit(groups: &str, mount: &Path) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        // In version 1, `memory.stat` also has the limit of the enclosing groups that a container cannot see.
        let (root, files): (_, &[_]) = match controllers {
            "" => (mount.to_owned(), &[("memory.max", "")]),
            "memory" => {
                (mount.join("memory"), &[("memory.limit_in_bytes", ""), ("memory.stat", "hierarchical_memory_limit ")])
            }
            _ => return None,
        };
        let limit = &|group: &Path, (file, label): &(&str, &str)| {
            let text = read_to_string(root.join(group).join(file)).ok()?;
            text.lines().find_map(|line| line.strip_prefix(label)?.parse::<u64>().ok())
        };
        Path::new(group).ancestors().flat_map(|group| files.iter().filter_map(move |file| limit(group, file))).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::lowest_memory_limit;
    use crate::testing::transcript::Scratch;

    #[test]
    fn lowest_limit_of_the_enclosing_groups_counts_in_both_versions() {
        let mount = Scratch::new();
        for (file, text) in [
            ("pod/memory.max", "2000\n"),
            ("pod/server/memory.max", "max\n"),
            ("pod/small/memory.max", "1000\n"),
            ("memory/memory.limit_in_bytes", "3000\n"),
            ("memory/task/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/task/memory.stat", "cache 7\nhierarchical_memory_limit 500\nhierarchical_memsw_limit 400\n"),
        ] {
            let path = mount.path().join(file);
            std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
            std::fs::write(path, text).expect("written");
        }
        for (groups, limit) in [
            ("0::/pod/server\n", Some(2000)),
            ("0::/pod/small\n", Some(1000)),
            ("0::/\n", None),
            ("4:memory:/task\n", Some(500)),
            ("5:cpu:/pod\n4:memory:/docker/path-on-the-host\n0::/\n", Some(3000)),
        ] {
            assert_eq!(lowest_memory_limit(groups, mount.path()), limit, "{groups}");
        }
    }
}
