//! The same settings as editors and people write them, and arbitrary bytes.

use super::*;
use crate::config::text::{normalize, with_line_ends_of};
use crate::testing::transcript::Scratch;
use proptest::prelude::*;

const LINES: &[(&str, &[&str])] = &[
    ("#", &["port", "1"]),
    ("requirepass", &["\"Se cret\""]),
    ("port", &["7000"]),
    ("bind", &["127.0.0.1", "-::1"]),
    ("save", &["60", "5"]),
    ("cluster-nodes", &["a,b"]),
    ("cluster-nodes", &["c"]),
    ("array-slice-size", &["4096"]),
    ("maxmemory", &["1gb"]),
];

fn from_bytes(text: &[u8]) -> Result<Config, ConfigError> {
    Config::read(&["-".into()], &mut &*text, &[], |_| Vec::new())
}

/// A line as Redis writes it, and the same line as it may be typed and saved.
fn spellings() -> impl Strategy<Value = (String, String)> {
    let parts = (prop::sample::select(LINES), any::<bool>(), "[ \t]{0,2}", "[ \t]{1,2}", "[ \t]?(\n|\r\n|\r)");
    parts.prop_map(|((name, values), is_upper, start, space, end)| {
        let typed = if is_upper { name.to_uppercase() } else { name.to_owned() };
        (format!("{name} {}\n", values.join(" ")), format!("{start}{typed}{space}{}{end}", values.join(&space)))
    })
}

/// Bytes that often are almost a valid line.
fn almost_settings() -> impl Strategy<Value = Vec<u8>> {
    // The others make the loader look at the files of this machine.
    let names = table::rows().map(|(_, row)| row.name).filter(|name| !matches!(*name, "dir" | "logfile"));
    let name = prop::sample::select(names.chain(["user", "rename-command", "rdma-port"]).collect::<Vec<_>>());
    let line = (name, "[ =\t\"'\\\\#,:@%0-9a-ckx\u{feff}\r-]{0,12}", prop::collection::vec(any::<u8>(), 0..2));
    let line = line.prop_map(|(name, value, bytes)| [name.as_bytes(), b" ", value.as_bytes(), &bytes].concat());
    prop::collection::vec(line, 0..4).prop_map(|lines| lines.join(&b'\n'))
}

proptest! {
    #[test]
    fn spelling_changes_no_setting(lines in prop::collection::vec(spellings(), 0..8)) {
        let (clean, typed): (String, String) = lines.into_iter().unzip();
        let (expected, config) = (from_text(&clean)?, from_text(&typed)?);
        prop_assert_eq!(config.ineffective(), expected.ineffective());
        prop_assert_eq!(&config.values, &expected.values);
        let new = config.rewritten(&normalize(typed.as_bytes()).expect("text"), false, &[]);
        prop_assert_eq!(from_bytes(&with_line_ends_of(typed.as_bytes(), new))?.values, expected.values);
    }

    #[test]
    fn accepted_bytes_survive_a_rewrite(text in prop_oneof![almost_settings(), any::<Vec<u8>>()]) {
        if let Ok(config) = from_bytes(&text) {
            let new = config.rewritten(&normalize(&text).expect("it was read"), false, &[]);
            prop_assert_eq!(from_bytes(&new)?.query(&[b"*"]), config.query(&[b"*"]));
        }
    }

    #[test]
    fn both_forms_of_an_option_give_the_same_value(value in "(?s).{0,12}") {
        let joined = serve(&[&format!("--requirepass={value}"), "--port", "1"]);
        prop_assert_eq!(&joined.requirepass, value.as_bytes());
        prop_assert_eq!(joined.values, serve(&["--requirepass", &value, "--port", "1"]).values);
    }
}

#[test]
fn comment_ends_at_a_carriage_return() {
    assert_eq!(from_text("# mine\rrequirepass x\r").expect("valid").requirepass, b"x");
    for end in ["\n", "\r\n", "\r"] {
        let error = from_text(&format!("\u{feff}# mine{end}{end}prot 1{end}")).expect_err("unknown");
        assert_eq!(
            error.to_string(),
            "Standard input, line 3: 'prot 1': there is no such setting. Did you mean `port`?"
        );
    }
}

#[test]
fn utf_16_needs_its_byte_order_mark() {
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let read = |text: &str| from_bytes(&text.encode_utf16().flat_map(order).collect::<Vec<_>>());
        assert_eq!(read("\u{feff}# mine\r\nrequirepass ä").expect("valid").requirepass, "ä".as_bytes());
        assert_eq!(
            read("# mine\nrequirepass x").expect_err("no text").to_string(),
            "Standard input: it contains zero bytes, so it is not a text file. Save it as UTF-8"
        );
    }
}

#[test]
fn values_need_not_be_utf_8() {
    for start in [&b""[..], "\u{feff}".as_bytes()] {
        assert_eq!(from_bytes(&[start, b"requirepass \xe4"].concat()).expect("valid").requirepass, b"\xe4");
    }
}

#[test]
fn error_quotes_only_the_start_of_a_long_line() {
    let error = from_text(&format!("hz 1 {}", "ä".repeat(300_000))).expect_err("two values").to_string();
    assert_eq!(error, format!("Standard input, line 1: 'hz 1 {}...': wrong number of arguments", "ä".repeat(495)));
}

#[test]
fn rewrite_writes_lines_that_redis_can_read() {
    let dir = Scratch::new();
    let path = format!("{}/a.conf", dir.text());
    for (end, new_end) in [("\r\n", "\r\n"), ("\r", "\n")] {
        std::fs::write(&path, format!("\u{feff}timeout 1{end}# mine{end}requirepass x")).expect("a file");
        let mut config = serve(&[&path]);
        set(&mut config, &[("timeout", "2")]).expect("settable");
        config.rewrite_file(false, &[]).expect("written");
        let text = std::fs::read_to_string(&path).expect("a file");
        let lines: Vec<_> = text.split(new_end).take(4).collect();
        assert_eq!(lines, ["timeout 2", "# mine", "requirepass x", "# Generated by CONFIG REWRITE"]);
    }
}
