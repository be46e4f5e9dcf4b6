//! Reads a list of URLs. No error quotes a URL, which can contain a password.

use crate::Error;
use percent_encoding::percent_decode_str;
use redis::{ConnectionAddr, ConnectionInfo, IntoConnectionInfo};

pub(crate) fn parse(urls: &str) -> Result<Vec<ConnectionInfo>, Error> {
    let addresses: Vec<_> = urls.split(',').map(str::trim).map(Address::split).collect();
    let mut database = None;
    let read = |(address, number): (&Address<'_>, usize)| {
        let refuse =
            |what| Error::Invalid(format!("URL {number}: {what}; write redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]"));
        let info = address.read(&addresses[0]).map_err(refuse)?;
        let db = info.redis_settings().db();
        if *database.get_or_insert(db) == db { Ok(info) } else { Err(refuse("all URLs must name the same database")) }
    };
    addresses.iter().zip(1..).map(read).collect()
}

/// One entry of the list.
struct Address<'a> {
    scheme: Option<String>,
    login: Option<&'a str>,
    /// All after the login.
    location: &'a str,
}

fn has_tls(scheme: &str) -> bool {
    matches!(scheme, "rediss" | "valkeys")
}

fn is_unix(scheme: &str) -> bool {
    scheme.ends_with("unix")
}

impl<'a> Address<'a> {
    fn split(text: &'a str) -> Self {
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) if !scheme.contains([':', '@', '?']) => (Some(scheme.to_lowercase()), rest),
            _ => (None, text),
        };
        let at = if scheme.as_deref().is_some_and(is_unix) {
            rest.rfind("@/").filter(|_| !rest.starts_with('/'))
        } else {
            without_query(rest).rfind('@')
        };
        Self { scheme, login: at.map(|at| &rest[..at]), location: at.map_or(rest, |at| &rest[at + 1..]) }
    }

    /// Takes a missing scheme and login from `first`. A login for TLS never passes to TCP without TLS.
    fn read(&self, first: &Self) -> Result<ConnectionInfo, &'static str> {
        let first_tls = first.scheme.as_deref().filter(|scheme| has_tls(scheme));
        let scheme = self.scheme.as_deref().or(first_tls).unwrap_or("redis");
        let mut url = redis::parse_redis_url(&format!("{scheme}://{}", self.location))
            .ok_or("the scheme, the host or the port is invalid")?;
        if self.scheme.is_none() && first.location.ends_with("#insecure") {
            url.set_fragment(Some("insecure"));
        }
        if has_tls(scheme) && "rediss://host".into_connection_info().is_err() {
            return Err("TLS needs the feature `tls` or `tls-no-provider`");
        }
        let info = url.clone().into_connection_info().ok();
        let info = info.filter(|info| info.redis_settings().db() >= 0 && url.port() != Some(0));
        let info = info.ok_or("the host, the port, the database or an option is invalid")?;
        for (name, value) in url.query_pairs() {
            check_option(&info, &name, &value)?;
        }
        let drops_tls = first_tls.is_some() && !has_tls(scheme) && !is_unix(scheme);
        match self.login.or(first.login.filter(|_| !drops_tls && info.redis_settings().password().is_none())) {
            Some(login) => with_login(info, login),
            None => Ok(info),
        }
    }
}

/// A `?` can also be a part of a password. It begins a query if it stands between a valid address and `NAME=`.
fn without_query(text: &str) -> &str {
    let is_query = |(address, query): &(&str, &str)| {
        query.split_once('=').is_some_and(|(name, _)| !name.contains('@'))
            && format!("redis://{address}").into_connection_info().is_ok()
    };
    text.split_once('?').filter(is_query).map_or(text, |(address, _)| address)
}

/// redis-rs ignores each option that it does not know.
fn check_option(info: &ConnectionInfo, name: &str, value: &str) -> Result<(), &'static str> {
    match (name, info.addr()) {
        ("db", _) if value.parse() != Ok(info.redis_settings().db()) => return Err("the database belongs in the path"),
        ("db" | "protocol", _) | ("user" | "pass", ConnectionAddr::Unix(_)) => {}
        ("ssl" | "tls", ConnectionAddr::Tcp(..)) if !matches!(&*value.to_lowercase(), "false" | "0" | "no") => {
            return Err("only the scheme rediss:// turns TLS on");
        }
        _ => tracing::warn!(node = %info.addr(), option = name, "an option of the URL is ignored"),
    }
    Ok(())
}

fn with_login(info: ConnectionInfo, login: &str) -> Result<ConnectionInfo, &'static str> {
    let decode = |text| percent_decode_str(text).decode_utf8().map_err(|_| "the login is not UTF-8");
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let mut settings = info.redis_settings().clone();
    if !user.is_empty() {
        settings = settings.set_username(decode(user)?);
    }
    if !password.is_empty() {
        settings = settings.set_password(decode(password)?);
    }
    Ok(info.set_redis_settings(settings))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last_of(urls: &str) -> String {
        let info = parse(urls).expect(urls).pop().expect(urls);
        let (login, address) = (info.redis_settings(), info.addr());
        let tls =
            if let ConnectionAddr::TcpTls { insecure, .. } = address { format!(" {insecure}") } else { String::new() };
        format!("{}:{} {address}/{}{tls}", login.username().unwrap_or(""), login.password().unwrap_or(""), login.db())
    }

    #[test]
    fn unusual_hosts_and_logins_are_read() {
        assert_eq!(last_of("hold_fast:7"), ": hold_fast:7/0");
        assert_eq!(last_of("[::1]:7/2?db=2").replace(['[', ']'], ""), ": ::1:7/2");
        assert_eq!(last_of("h?name=a@b"), ": h:6379/0");
        assert_eq!(last_of("u:a://b?c=%zz%2C@h"), "u:a://b?c=%zz, h:6379/0");
        assert_eq!(last_of("u:p@h,unix:///a@/b?pass=q"), ":q /a@/b/0");
    }

    #[test]
    #[cfg(feature = "tls-no-provider")]
    fn tls_and_its_login_are_inherited_together() {
        assert_eq!(last_of("rediss://u:p@a,b"), "u:p b:6379/0 false");
        assert_eq!(last_of("rediss://u:p@a#insecure,b"), "u:p b:6379/0 true");
        assert_eq!(last_of("rediss://u:p@a,redis://b"), ": b:6379/0");
    }

    #[test]
    fn a_bad_url_is_refused_without_its_password() {
        for urls in ["", "a,", "http://:secret@a", ":secret@a:x", "a:0", "a:65536", "a/1,b/2", ":secret,word@a"] {
            assert!(matches!(parse(urls), Err(Error::Invalid(text)) if !text.contains("secret")), "{urls}");
        }
    }
}
