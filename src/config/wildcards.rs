//! Finds the files that a path with wildcards names, as in `include conf.d/*.conf`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

pub(super) fn has_wildcard(name: &OsStr) -> bool {
    name.as_bytes().iter().any(|b| matches!(b, b'*' | b'?' | b'['))
}

/// The existing paths that a pattern matches, sorted. A wildcard matches neither `/` nor a leading dot.
pub(super) fn expand(pattern: &Path, base: &Path) -> Vec<PathBuf> {
    let mut found = vec![PathBuf::new()];
    for part in pattern.components() {
        match part {
            Component::Normal(name) if has_wildcard(name) => {
                found = found.iter().flat_map(|parent| children(parent, name.as_bytes(), base)).collect();
            }
            _ => found.iter_mut().for_each(|path| path.push(part)),
        }
    }
    found.retain(|path| base.join(path).exists());
    found.sort();
    found
}

fn children(parent: &Path, pattern: &[u8], base: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(base.join(parent)) else {
        return Vec::new();
    };
    let names = entries.filter_map(|entry| Some(entry.ok()?.file_name()));
    let wanted = names.filter(|name| {
        let name = name.as_bytes();
        (!name.starts_with(b".") || pattern.starts_with(b".")) && crate::base::glob::matches(pattern, name)
    });
    wanted.map(|name| parent.join(name)).collect()
}
