//! The notation and the resulting trees.

use super::*;

/// Formats the tree in one line: `name:kind(TOKEN)?*[parts]`, `**` for a repeated token.
fn format_tree(items: &[Argument]) -> String {
    let one = |item: &Argument| {
        let token = item.token.as_ref().map_or(String::new(), |token| format!("({token})"));
        let parts = if item.parts.is_empty() { String::new() } else { format!("[{}]", format_tree(&item.parts)) };
        let marks = [(item.optional, "?"), (item.multiple, "*"), (item.multiple_token, "*")];
        let marks: String = marks.iter().filter(|(on, _)| *on).map(|(_, mark)| *mark).collect();
        format!("{}:{}{token}{marks}{parts}", item.name, item.kind.name())
    };
    items.iter().map(one).collect::<Vec<_>>().join(" ")
}

#[test]
fn notation_parses_to_a_tree() {
    let cases = [
        ("", ""),
        ("key value", "key:key value:string"),
        ("key [key ...]", "key:key*"),
        ("[channel [channel ...]]", "channel:string?*"),
        ("key [NX | XX]", "key:key nx_xx:oneof?[nx:pure-token(NX) xx:pure-token(XX)]"),
        (
            "key [EX seconds | PXAT unix-time-milliseconds | KEEPTTL]",
            "key:key seconds_unix-time-milliseconds_keepttl:oneof?[seconds:integer(EX) \
             unix-time-milliseconds:unix-time(PXAT) keepttl:pure-token(KEEPTTL)]",
        ),
        ("key field value [field value ...]", "key:key field_value:block*[field:string value:string]"),
        ("[LIMIT offset count]", "offset_count:block(LIMIT)?[offset:integer count:integer]"),
        ("[COUNT count [ANY]]", "count_any:block?[count:integer(COUNT) any:pure-token(ANY)?]"),
        ("[GET pattern [GET pattern ...]]", "pattern:pattern(GET)?**"),
        ("[WEIGHTS weight [weight ...]]", "weight:integer(WEIGHTS)?*"),
        ("key [count=double]", "key:key count:double?"),
        ("where=<LEFT | RIGHT>", "where:oneof[left:pure-token(LEFT) right:pure-token(RIGHT)]"),
        (
            "change=[CH] [TYPE kind=<A | B>]",
            "change:pure-token(CH)? kind:oneof(TYPE)?[a:pure-token(A) b:pure-token(B)]",
        ),
        ("[ID id=<client-id [client-id ...]>]", "id:block(ID)?[client-id:integer*]"),
        ("name=<name> [name=<name> ...]", "name:block*[name:string]"),
        ("[AGGREGATE SUM | MIN]", "sum_min:oneof(AGGREGATE)?[sum:pure-token(SUM) min:pure-token(MIN)]"),
        ("<LEFT | RIGHT> timeout", "left_right:oneof[left:pure-token(LEFT) right:pure-token(RIGHT)] timeout:double"),
        (
            "numkeys key [key ...] MIN | MAX [COUNT count]",
            "numkeys:integer key:key* min_max:oneof[min:pure-token(MIN) max:pure-token(MAX)] count:integer(COUNT)?",
        ),
        (
            "<host port | NO ONE | [ID name]>",
            "host_port_no_one_name:oneof[host_port:block[host:string port:integer] \
             no_one:block[no:pure-token(NO) one:pure-token(ONE)] name:string(ID)?]",
        ),
        (
            "FILTERBY <ACLCAT category | PATTERN pattern>",
            "category_pattern:oneof(FILTERBY)[category:string(ACLCAT) pattern:pattern(PATTERN)]",
        ),
    ];
    for (syntax, tree) in cases {
        assert_eq!(parse(syntax).map(|items| format_tree(&items)), Ok(tree.to_owned()), "{syntax}");
    }
}

#[test]
fn invalid_notation_is_refused() {
    for syntax in [
        "key [a",
        "key ]",
        "| a",
        "a [b ...]",
        "key ...",
        "[a] | b",
        "Key",
        "a |",
        "[... a]",
        "< | a>",
        "<a ...>",
        "a=b",
        "a= b",
        "a=",
    ] {
        assert!(parse(syntax).is_err(), "{syntax}");
    }
}

#[test]
fn help_shows_neither_names_nor_types() {
    assert_eq!(strip_names("timeout=integer mode=[WRITE | ALL] [limit=integer]"), "timeout [WRITE | ALL] [limit]");
    assert_eq!(strip_names("filter=<ip:port | new-format=<ID id | TYPE type>>"), "<ip:port | <ID id | TYPE type>>");
}
