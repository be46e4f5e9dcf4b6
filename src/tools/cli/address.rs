//! The URL of a server. No message contains a URL as the user wrote it, because it can have a password.

use crate::node::net::endpoint::Socket;
use percent_encoding::percent_decode_str;
use std::fmt;
use url::{ParseError, Url};

const DEFAULT_PORT: u16 = 6379;
const FORMS: &str = "redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB] or unix://PATH";
const INVALID_HOST: &str = "the host is invalid";
const CUT_PASSWORD: &str = "it may be the rest of a password. Write a comma in a password as %2C, and begin an \
                            address that has its own login with redis:// or rediss://";

/// A server, and how to log in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) socket: Socket,
    pub(super) user: Option<Vec<u8>>,
    pub(super) password: Option<Vec<u8>>,
    /// The login has no colon.
    pub(super) has_one_word: bool,
    pub(super) db: u32,
    /// The value of `?db=`, which a later address without a scheme inherits.
    pub(super) db_option: Option<u32>,
}

impl Address {
    /// Parses the addresses of one cluster. An address without a scheme or a login takes those of the first.
    pub(super) fn parse_list(urls: &[String]) -> Result<Vec<Self>, String> {
        // Each address is checked for this first, because the start of a password is rarely a valid URL.
        if let Some(at) = urls.iter().skip(1).position(|url| split_scheme(url).is_none() && url.contains('@')) {
            return Err(format!("invalid URL {}: {CUT_PASSWORD}", at + 2));
        }

        let mut addresses = Vec::<Self>::new();
        for (url, number) in urls.iter().zip(1..) {
            let parsed = if number == 1 { Self::parse(url) } else { Self::parse_after(url, addresses.first()) };
            addresses.push(parsed.map_err(|why| format!("invalid URL {number}: {why}; write {FORMS}"))?);
        }
        Ok(addresses)
    }

    /// Parses `[redis[s]://][LOGIN@]HOST[:PORT][/DB]` or `unix://[LOGIN@]PATH`, with `?db=DB` as the only option. The
    /// login is `USER:PASSWORD`, of which each can be empty, or one word that [`Address::complete_login`] interprets.
    /// The libraries read URLs in the same way, and `redis-tests/libraries/addresses.py` has the cases for all.
    pub(super) fn parse(url: &str) -> Result<Self, &'static str> {
        Self::parse_after(url, None)
    }

    fn parse_after(url: &str, first: Option<&Self>) -> Result<Self, &'static str> {
        let inherited = if first.is_some_and(Self::uses_tls) { "rediss" } else { "redis" };
        let with_scheme = split_scheme(url);
        let (scheme, rest) = with_scheme.unwrap_or((inherited, url.trim()));
        let scheme = &*scheme.to_ascii_lowercase().replace("valkey", "redis");

        // The login is no part of the URL for its parser, because a password may contain `/`, `?` and `#`.
        let is_path = scheme == "unix" && rest.starts_with('/');
        let with_login = rest.rsplit_once('@').filter(|_| !is_path);
        let (login, rest) = with_login.unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let has_one_word = !login.contains(':');
        let decode = |text: &str| (!text.is_empty()).then(|| percent_decode_str(text).collect());

        let (rest, db_option) = rest.split_once("?db=").map_or((rest, None), |(rest, db)| (rest, Some(db)));
        let (socket, db_in_path) = match scheme {
            _ if rest.contains('?') || may_end_in_option(login) => {
                return Err(
                    "the only option after `?` is db: put a password before the host, and use rediss:// for TLS",
                );
            }
            _ if with_scheme.is_none() && begins_with_option(login) => return Err(INVALID_HOST),
            "unix" if rest.is_empty() => return Err("the path is missing"),
            "unix" => (Socket::Unix(rest.into()), None),
            "redis" | "rediss" => parse_tcp(&format!("{scheme}://{rest}"))?,
            _ => return Err("it must begin with redis://, rediss:// or unix://"),
        };

        let inherited_option = first.filter(|_| with_scheme.is_none()).and_then(|first| first.db_option);
        let db_option = db_option.map(parse_db).transpose()?.or(inherited_option);
        let db = match (db_in_path, db_option) {
            (Some(_), Some(_)) => return Err("it names two databases"),
            _ => db_in_path.or(db_option).unwrap_or(0),
        };

        // A password that was given for TLS must not cross the network without it.
        let drops_tls = (inherited, scheme) == ("rediss", "redis");
        match first {
            Some(first) if first.db != db => Err("all URLs must name the same database"),
            Some(first) if with_login.is_none() && !drops_tls => Ok(Self { socket, ..first.clone() }),
            _ => Ok(Self { socket, user: decode(user), password: decode(password), has_one_word, db, db_option }),
        }
    }

    /// Adds the password from a file or a variable, unless the URL has one. Without either, a login of one word is the
    /// password, as in redis-cli. As a user name, it would appear in the server's ACL LOG.
    pub(super) fn complete_login(&mut self, other_password: Option<&[u8]>) {
        if self.password.is_none() {
            self.password = other_password.map(Vec::from).or_else(|| self.user.take_if(|_| self.has_one_word));
        }
    }

    pub(super) fn uses_tls(&self) -> bool {
        matches!(self.socket, Socket::Tcp { uses_tls: true, .. })
    }

    /// The server that an error `MOVED slot host:port` of this server names; `None` for other errors. An empty host is
    /// the same host. The login and TLS stay the same.
    pub(super) fn redirected(&self, error: &str) -> Option<Self> {
        let (_slot, target) = error.strip_prefix("MOVED ")?.split_once(' ')?;
        let (host, port) = target.rsplit_once(':')?;
        let host = match (host, &self.socket) {
            ("", Socket::Tcp { host, .. }) => host,
            _ => host.trim_matches(['[', ']']),
        };
        let socket = Socket::Tcp { host: host.to_owned(), port: port.parse().ok()?, uses_tls: self.uses_tls() };
        Some(Self { socket, ..self.clone() })
    }
}

/// The scheme and the rest; `None` without a scheme.
fn split_scheme(url: &str) -> Option<(&str, &str)> {
    url.trim().split_once("://").filter(|(scheme, _)| !scheme.contains([':', '@', '?']))
}

/// Whether a text begins like `password=`, as the parts of a connection string of StackExchange.Redis do.
fn begins_with_option(text: &str) -> bool {
    text.split_once('=').is_some_and(|(name, _)| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'))
}

/// Whether the last `@` of a URL may be in the value of an option, as in `redis://:password@a?name=b@c`. The password
/// would then go to the wrong host.
fn may_end_in_option(login: &str) -> bool {
    let Some((start, _)) = login.split_once('?').filter(|(_, query)| query.contains('=')) else { return false };
    start.contains('@') || parse_tcp(&format!("redis://{start}")).is_ok()
}

/// The socket and the database of a URL without a login.
fn parse_tcp(text: &str) -> Result<(Socket, Option<u32>), &'static str> {
    const INVALID_PORT: &str = "the port must be a number from 1 to 65535";
    let url = match Url::parse(text) {
        // An empty port is usually an environment variable that is not set.
        Ok(url) if url.port() == Some(0) || text.ends_with(':') => return Err(INVALID_PORT),
        Err(ParseError::InvalidPort) => return Err(INVALID_PORT),
        Ok(url) if url.fragment().is_none() && !text.contains('=') => url,
        _ => return Err(INVALID_HOST),
    };

    let host = url.host_str().ok_or("the host is missing")?.trim_matches(['[', ']']).to_owned();
    let db = url.path().strip_prefix('/').filter(|db| !db.is_empty()).map(parse_db).transpose()?;
    Ok((Socket::Tcp { host, port: url.port().unwrap_or(DEFAULT_PORT), uses_tls: url.scheme() == "rediss" }, db))
}

fn parse_db(text: &str) -> Result<u32, &'static str> {
    text.parse().map_err(|_| "the database must be a number")
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.socket.fmt(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_socket_login_and_database() {
        for (url, shown) in [
            ("a", "a:6379"),
            (" a:1", "a:1"),
            ("redis://a/", "a:6379"),
            ("redis://[::1]:7", "[::1]:7"),
            ("unix:///run/a@b.sock", "/run/a@b.sock"),
            ("unix://cron@/run/a.sock", "/run/a.sock"),
        ] {
            assert_eq!(Address::parse(url).expect(url).to_string(), shown);
        }
        let socket = Socket::Tcp { host: "a".to_owned(), port: 1, uses_tls: true };
        let full = Address {
            socket,
            user: Some(b"cron".into()),
            password: Some(b"p@:,/?#".into()),
            has_one_word: false,
            db: 3,
            db_option: None,
        };
        assert_eq!(Address::parse("rediss://cron:p@:%2C/?#@a:1/3"), Ok(full));
        for url in
            ["", "http://a", "redis://", "a:", "a:0", "a:65536", "a/x", "::1", "[::1", "[::1]7", "a#1", "unix://"]
        {
            assert!(Address::parse(url).is_err(), "{url}");
        }
        for (url, is_valid) in
            [(":p@a?name=b@c", false), ("a:1/2?name=b@c", false), ("a?name=b@c", false), ("u:p?x=y@a", true)]
        {
            assert_eq!(Address::parse(url).is_ok(), is_valid, "{url}");
        }
    }

    #[test]
    fn later_addresses_take_scheme_and_login_but_no_database() {
        let parse = |list: &str| Address::parse_list(&list.split(',').map(String::from).collect::<Vec<_>>());
        for (list, last) in [
            ("REDISS://u:p@a/2,b/2", "rediss://u:p@b/2"),
            ("u:p@a,redis://v:q@b,redis://c_1", "u:p@c_1"),
            ("rediss://u:p@a,rediss://v@b", "rediss://v@b"),
            ("rediss://u:p@a,redis://b", "b"),
            ("unix://u:p@/a,b", "u:p@b"),
        ] {
            assert_eq!(parse(list).expect(list).pop(), Address::parse(last).ok(), "{list}");
        }
        for list in ["a/2,b", "a,b/2", "a,", "a,b?ssl=true", "a,unix:///b?db=2", "a,p@b", ":p,q@a", "a,password=p"] {
            assert!(parse(list).expect_err(list).starts_with("invalid URL 2: "), "{list}");
        }
    }

    #[test]
    fn one_word_is_the_password_unless_there_is_another() {
        for (url, other, login) in [
            ("redis://word@a", None, [None, Some("word")]),
            ("redis://word@a", Some("file"), [Some("word"), Some("file")]),
            ("redis://word:@a", None, [Some("word"), None]),
            ("redis://:word@a", Some("file"), [None, Some("word")]),
            ("redis://a", None, [None, None]),
        ] {
            let mut address = Address::parse(url).expect(url);
            address.complete_login(other.map(str::as_bytes));
            assert_eq!([address.user, address.password], login.map(|word| word.map(Vec::from)), "{url}");
        }
    }

    #[test]
    fn redirection_keeps_login_and_tls() {
        let parse = |host: &str| Address::parse(&format!("rediss://u:p@{host}")).ok();
        let first = parse("a:1").expect("a URL");
        assert_eq!(first.redirected("MOVED 5 b:2"), parse("b:2"));
        assert_eq!(first.redirected("MOVED 5 :2"), parse("a:2"));
        assert_eq!(first.redirected("MOVED 5 ::1:2"), parse("[::1]:2"));
        assert_eq!(first.redirected("ERR 5 b:2"), None);
    }
}
