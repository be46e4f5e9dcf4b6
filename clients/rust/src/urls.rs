//! Reads a list of URLs. No error quotes a URL, which can contain a password.

use crate::Error;
use percent_encoding::percent_decode_str;
use redis::{ConnectionInfo, IntoConnectionInfo};

const FORM: &str = "redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB], with rediss:// for TLS";
const CUT_PASSWORD: &str = "it may be the rest of a password. Write a comma in a password as %2C, and begin an address \
                            that has its own login with redis:// or rediss://";

pub(crate) fn parse(urls: &str) -> Result<Vec<ConnectionInfo>, Error> {
    let addresses: Vec<_> = urls.split(',').map(str::trim).map(Address::split).collect();
    for (address, number) in addresses.iter().zip(1..) {
        let login = address.login.filter(|_| address.scheme.is_none());
        if login.is_some_and(|login| number > 1 || begins_with_option(login)) {
            return Err(Error::Invalid(format!("URL {number}: {CUT_PASSWORD}")));
        }
    }

    let mut database = None;
    let read = |(address, number): (&Address<'_>, usize)| {
        let refuse = |what| Error::Invalid(format!("URL {number}: {what}; write {FORM}"));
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

/// Whether `text` begins like `password=`, as the parts of a connection string of StackExchange.Redis do.
fn begins_with_option(text: &str) -> bool {
    text.split_once('=').is_some_and(|(name, _)| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'))
}

/// Whether `text` is an address with an option. An `@` in its value must not send the password to another host.
fn has_query(text: &str) -> bool {
    text.split_once('?').is_some_and(|(address, query)| {
        query.contains('=') && format!("redis://{address}").into_connection_info().is_ok()
    })
}

impl<'a> Address<'a> {
    /// The login is cut off before redis-rs reads the rest, because a password may contain `/`, `?`, `#` and `@`.
    fn split(text: &'a str) -> Self {
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) if !scheme.contains([':', '@', '?']) => (Some(scheme.to_lowercase()), rest),
            _ => (None, text),
        };
        let is_path = scheme.as_deref().is_some_and(is_unix) && rest.starts_with('/');
        let parts = rest.rsplit_once('@').filter(|_| !is_path);
        let parts = parts.filter(|(login, _)| !has_query(login));
        Self { scheme, login: parts.map(|(login, _)| login), location: parts.map_or(rest, |(_, location)| location) }
    }

    /// Takes a missing scheme and login from `first`. A login for TLS never passes to TCP without TLS.
    fn read(&self, first: &Self) -> Result<ConnectionInfo, &'static str> {
        let first_tls = first.scheme.as_deref().filter(|scheme| has_tls(scheme));
        let scheme = self.scheme.as_deref().or(first_tls).unwrap_or("redis");
        let mut url = redis::parse_redis_url(&format!("{scheme}://{}", self.location))
            .filter(|url| !url.host_str().is_some_and(|host| host.contains('=')))
            .ok_or("the scheme, the host or the port is invalid")?;
        if self.scheme.is_none() && first.location.ends_with("#insecure") {
            url.set_fragment(Some("insecure"));
        }
        if has_tls(scheme) && "rediss://host".into_connection_info().is_err() {
            return Err("TLS needs the feature `tls` or `tls-no-provider`");
        }

        if self.scheme.is_none() && url.query().is_none() {
            url.set_query(first.location.split_once('?').and_then(|(_, query)| query.split('#').next()));
        }

        // redis-rs would ignore an option that it does not know, and `db` is one of them except for a socket.
        let db = url.query().and_then(|query| query.strip_prefix("db=")?.parse::<u32>().ok());
        if let Some(db) = db.filter(|_| !is_unix(scheme) && matches!(url.path(), "" | "/")) {
            url.set_path(&format!("/{db}"));
            url.set_query(None);
        }
        let ignores_option = url.query_pairs().any(|(name, _)| name != "db" || !is_unix(scheme));
        let ignores_fragment = url.fragment().is_some() && !has_tls(scheme);
        let info = Some(url).filter(|url| !ignores_option && !ignores_fragment && url.port() != Some(0));
        let info = info.and_then(|url| url.into_connection_info().ok()).filter(|info| info.redis_settings().db() >= 0);
        let info = info.ok_or("it is invalid, or has an unknown option")?;

        let drops_tls = first_tls.is_some() && !has_tls(scheme) && !is_unix(scheme);
        match self.login.or(first.login.filter(|_| !drops_tls)) {
            Some(login) => with_login(info, login),
            None => Ok(info),
        }
    }
}

/// A single word is the password. As a user name, it would appear in the server's ACL LOG.
fn with_login(info: ConnectionInfo, login: &str) -> Result<ConnectionInfo, &'static str> {
    let decode = |text| percent_decode_str(text).decode_utf8().map_err(|_| "the login is not UTF-8");
    let (user, password) = login.split_once(':').unwrap_or(("", login));
    let mut settings = info.redis_settings().clone();
    if !user.is_empty() {
        settings = settings.set_username(decode(user)?);
    }
    // A user without a password must log in, too.
    if !user.is_empty() || !password.is_empty() {
        settings = settings.set_password(decode(password)?);
    }
    Ok(info.set_redis_settings(settings))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis::ConnectionAddr;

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
        assert_eq!(last_of("[::1]:7/2").replace(['[', ']'], ""), ": ::1:7/2");
        assert_eq!(last_of("u:a://b?c=%zz%2C@h"), "u:a://b?c=%zz, h:6379/0");
        assert_eq!(last_of("u:p@h,unix:///a@/b"), "u:p /a@/b/0");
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
        for urls in [
            "",
            "a,",
            "http://:secret@a",
            ":secret@a:x",
            "a:0",
            "a:65536",
            "a/1,b/2",
            ":secret,word@a",
            "a:7?pass=b@secret",
            ":secret@a?b=c@d",
            "redis://secret,word@a",
            "redis://u:p@secret,word@a",
            "a:7,password=secret",
            "a:7,password=p@secret",
            "password=p@secret,a:7",
            "redis://a;password=secret",
            "redis://a?password=p,secret",
            "redis://[::1]?password=p@secret",
        ] {
            assert!(matches!(parse(urls), Err(Error::Invalid(text)) if !text.contains("secret")), "{urls}");
        }
    }
}
