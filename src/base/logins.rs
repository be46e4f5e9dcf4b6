//! Keeps the login of a URL out of a message that quotes what a user has typed. Any part of it can be a password.

/// `message` without the logins of the URLs in `typed`, which can be a list with commas.
pub(crate) fn hide_logins(message: &str, typed: &str) -> String {
    // A password can contain a comma, so the whole text comes first.
    let logins = std::iter::once(typed).chain(typed.split(',')).filter_map(login_of);
    let message = logins.fold(message.to_owned(), |message, login| message.replace(login, "...@"));

    // An option that takes a list cuts such a password, and quotes the part before the comma.
    match typed.split_once(',') {
        Some((start, _)) if start.contains(':') && !start.contains('@') && login_of(typed).is_some() => {
            message.replace(start, "...")
        }
        _ => message,
    }
}

/// The login with its `@`. Without a scheme, it needs a colon. Before a number, `@` separates the ports of a node.
fn login_of(url: &str) -> Option<&str> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (login, host) = rest.rsplit_once('@')?;
    let is_port = || host.split([',', ' ', '"', '\'']).next().is_some_and(|word| word.parse::<u32>().is_ok());
    let is_login = if rest == url { login.contains(':') && !is_port() } else { !login.is_empty() };
    is_login.then(|| &rest[..=login.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_logins_are_hidden() {
        for (typed, shown) in [
            ("redis://word@a:1", "redis://...@a:1"),
            ("rediss://user:p@s,s w://d@a/2", "rediss://...@a/2"),
            ("user:secret@a", "...@a"),
            ("redis://:one@a,redis://:two@b", "redis://...@b"),
            ("a:1@2,b", "a:1@2,b"),
            ("bob@example.com", "bob@example.com"),
            ("redis://a", "redis://a"),
        ] {
            assert_eq!(hide_logins(&format!("'{typed}' is wrong"), typed), format!("'{shown}' is wrong"));
        }
        assert_eq!(hide_logins("'redis://:two@b'", "redis://:one@a,redis://:two@b"), "'redis://...@b'");
        assert_eq!(hide_logins("'redis://:one'", "redis://:one,two@a"), "'...'");
    }
}
