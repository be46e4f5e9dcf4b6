//! `proc-title-template`: the title of the process, which `ps` shows.

use super::Config;

const INVALID: &str = "template format is invalid or contains unknown variables";

/// Replaces the variables of a template. `{{` stands for `{`. `None` if a variable is unknown or not closed.
fn expand(template: &str, value: impl Fn(&str) -> Option<String>) -> Option<String> {
    let (mut text, mut rest) = (String::new(), template);
    while let Some((literal, after)) = rest.split_once('{') {
        text.push_str(literal);
        if let Some(tail) = after.strip_prefix('{') {
            text.push('{');
            rest = tail;
            continue;
        }
        let (variable, tail) = after.split_once('}')?;
        text.push_str(&value(variable)?);
        rest = tail;
    }
    text.push_str(rest);
    Some(text.trim_matches(' ').to_owned())
}

/// Refuses a template whose result could be empty. Like Redis 7.0, it assumes an empty title.
pub(super) fn check(template: &[u8]) -> Result<(), &'static str> {
    let sample = |variable: &str| match variable {
        "listen-addr" | "port" | "tls-port" | "config-file" => Some("1".to_owned()),
        "title" | "server-mode" | "unixsocket" => Some(String::new()),
        _ => None,
    };
    expand(&String::from_utf8_lossy(template), sample).filter(|title| !title.is_empty()).map(drop).ok_or(INVALID)
}

impl Config {
    /// The title of the process. `program` is the value of `{title}`.
    pub(crate) fn title(&self, program: &str) -> String {
        let socket = self.unixsocket.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
        let value = |variable: &str| {
            Some(match variable {
                "title" => program.to_owned(),
                "listen-addr" if self.main_port() == 0 => format!("unixsocket:{socket}"),
                "listen-addr" => format!("{}:{}", self.bind.first().map_or("*", String::as_str), self.main_port()),
                "config-file" => self.file.as_ref().map_or("-".to_owned(), |path| path.display().to_string()),
                "server-mode" if self.is_cluster_enabled() => "[cluster]".to_owned(),
                "port" => self.port.to_string(),
                "tls-port" => self.tls.port.to_string(),
                "unixsocket" => socket.clone(),
                _ => String::new(),
            })
        };
        expand(&self.proc_title_template, value).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn template_has_the_variables_of_redis() {
        let mut config = Config::default();
        assert_eq!(config.title("/bin/holdfast"), "/bin/holdfast *:6379");
        let template = b" {{x} {port} {tls-port} {config-file} {unixsocket} {server-mode} ";
        config.set(&[(b"proc-title-template", template)], false).expect("a good template");
        assert_eq!(config.title("t"), "{x} 6379 0 -");
        for bad in ["", " ", "{title}", "{nosuch}", "{port", "{"] {
            assert_eq!(check(bad.as_bytes()), Err(INVALID), "{bad}");
        }
    }
}
