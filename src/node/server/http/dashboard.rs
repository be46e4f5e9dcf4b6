//! The files of the dashboard, which are a part of the binary. `dashboard/main.js` explains how they work together.

pub(super) const PAGE: &str = include_str!("dashboard/index.html");

/// The browser runs only the files below, and loads nothing from other hosts. So the name of a key cannot become code,
/// even if the dashboard had a defect.
pub(super) const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

macro_rules! files {
    ($($name:literal,)*) => {
        &[$((concat!("/dashboard/", $name), include_str!(concat!("dashboard/", $name)))),*]
    };
}

/// The path and the text of each file that the page loads.
const FILES: &[(&str, &str)] = files![
    "api.js",
    "cluster.js",
    "dom.js",
    "elements.js",
    "focus.js",
    "format.js",
    "history.js",
    "hot.js",
    "kinds.js",
    "locks.js",
    "main.js",
    "names.js",
    "overlap.js",
    "polling.js",
    "problems.js",
    "release-texts.js",
    "release.js",
    "replies.js",
    "route.js",
    "screen.js",
    "search.js",
    "slow.js",
    "statistics.js",
    "style.css",
    "table.js",
    "timeline.js",
];

/// The content type and the text of the file at `path`.
pub(super) fn file(path: &str) -> Option<(&'static str, &'static str)> {
    let (_, text) = FILES.iter().find(|(known, _)| *known == path)?;
    Some((if path.ends_with(".css") { "text/css; charset=utf-8" } else { "text/javascript; charset=utf-8" }, text))
}
