//! Parses the notation of a command's arguments (`key [NX | XX] [EX seconds] value [value ...]`) into the argument tree
//! of COMMAND DOCS.
//!
//! Words in capitals are literal tokens, followed by their values. `[..]` is optional, `<..>` is a group, `|` separates
//! alternatives. Between `<` and `>`, an alternative may have several words or be optional. A bracket that ends with
//! `...` means that the item before it may be repeated.
//!
//! Names and types follow from the words. Where Redis uses others: `where=<LEFT | RIGHT>` names the content of the
//! brackets (a single word becomes a block), and `timeout=integer` is a word with its type.

/// An argument that must be an empty string.
const EMPTY: &str = "\"\"";

/// The type of an argument, as COMMAND DOCS names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names explain them")]
pub(crate) enum Kind {
    Key,
    String,
    Integer,
    Double,
    Pattern,
    UnixTime,
    PureToken,
    OneOf,
    Block,
}

impl Kind {
    /// As COMMAND DOCS names it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::String => "string",
            Self::Integer => "integer",
            Self::Double => "double",
            Self::Pattern => "pattern",
            Self::UnixTime => "unix-time",
            Self::PureToken => "pure-token",
            Self::OneOf => "oneof",
            Self::Block => "block",
        }
    }

    /// A type that the notation states.
    fn from_name(name: &str) -> Option<Self> {
        [Self::Key, Self::String, Self::Integer, Self::Double].into_iter().find(|kind| kind.name() == name)
    }

    /// The type that follows from the argument's name.
    fn of(name: &str) -> Self {
        match name.trim_end_matches(|c: char| c.is_ascii_digit()) {
            "key" | "newkey" | "destination" | "source" | "src" | "dst" => Self::Key,
            "pattern" => Self::Pattern,
            "score" | "timeout" | "longitude" | "latitude" | "radius" | "width" | "height" => Self::Double,
            "unix-time-seconds" | "unix-time-milliseconds" | "timestamp" => Self::UnixTime,
            "seconds"
            | "milliseconds"
            | "count"
            | "numkeys"
            | "numfields"
            | "index"
            | "offset"
            | "limit"
            | "cursor"
            | "increment"
            | "decrement"
            | "start"
            | "stop"
            | "end"
            | "len"
            | "rank"
            | "weight"
            | "num-matches"
            | "protover"
            | "port"
            | "db"
            | "destination-db"
            | "slot"
            | "start-slot"
            | "end-slot"
            | "config-epoch"
            | "version"
            | "cluster_bus_port"
            | "client-id"
            | "numreplicas"
            | "numlocal"
            | "milliseconds-timeout"
            | "bit"
            | "bits"
            | "ttl"
            | "frequency" => Self::Integer,
            _ => Self::String,
        }
    }
}

/// One node of the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Argument {
    /// Lower case.
    pub(crate) name: String,
    /// Its type.
    pub(crate) kind: Kind,
    /// The literal word before the argument, or the word that it consists of.
    pub(crate) token: Option<String>,
    /// Whether the request can omit it.
    pub(crate) optional: bool,
    /// Whether the request can repeat it.
    pub(crate) multiple: bool,
    /// Whether the request must repeat the token too.
    pub(crate) multiple_token: bool,
    /// The parts of a block, the choices of a oneof.
    pub(crate) parts: Vec<Argument>,
}

impl Argument {
    fn new(name: String, kind: Kind) -> Self {
        Self { name, kind, token: None, optional: false, multiple: false, multiple_token: false, parts: Vec::new() }
    }

    fn word(word: &str) -> Result<Self, String> {
        let (name, kind) = match word.split_once('=') {
            Some((name, kind)) => (name, Kind::from_name(kind).ok_or_else(|| format!("'{kind}' is not a type"))?),
            None => (word, Kind::of(word)),
        };
        Ok(Self::new(name.to_owned(), kind))
    }

    fn pure_token(word: &str) -> Self {
        let (token, name) = match word {
            EMPTY => ("", "empty_string"),
            "=" => (word, "equal"),
            "~" => (word, "approximately"),
            "*" => (word, "auto_id"),
            "$" => (word, "new_id"),
            _ => (word, word),
        };
        Self { token: Some(token.to_owned()), ..Self::new(name.to_ascii_lowercase(), Kind::PureToken) }
    }

    fn several(kind: Kind, parts: Vec<Self>) -> Self {
        let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
        Self { parts: parts.clone(), ..Self::new(names.join("_"), kind) }
    }

    /// The only part, or a block of them.
    fn block(mut parts: Vec<Self>) -> Self {
        if parts.len() == 1 { parts.remove(0) } else { Self::several(Kind::Block, parts) }
    }

    fn with_name(self, name: &str) -> Self {
        let whole = matches!(self.kind, Kind::OneOf | Kind::Block | Kind::PureToken);
        Self { name: name.to_owned(), ..if whole { self } else { Self::several(Kind::Block, vec![self]) } }
    }

    fn with_token(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
        self
    }
}

/// The notation for HELP, without names and types that only COMMAND DOCS shows.
pub(crate) fn strip_names(syntax: &str) -> String {
    let word = |word: &str| match word.split_once('=') {
        Some((_, rest)) if rest.starts_with(['<', '[']) => rest.to_owned(),
        Some((name, rest)) => name.to_owned() + rest.trim_start_matches(|c: char| c.is_ascii_lowercase()),
        None => word.to_owned(),
    };
    syntax.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Reads the notation of all arguments of a command.
///
/// # Errors
/// An explanation of the syntax error.
pub(crate) fn parse(syntax: &str) -> Result<Vec<Argument>, String> {
    let spaced =
        ["[", "]", "<", ">", "|"].iter().fold(syntax.to_owned(), |text, mark| text.replace(mark, &format!(" {mark} ")));
    let mut parser = Parser { words: spaced.split_whitespace().collect(), at: 0 };
    let (items, repeated) = parser.sequence(&[])?;
    if repeated {
        return Err("'...' outside of brackets".to_owned());
    }
    Ok(items)
}

struct Parser<'a> {
    words: Vec<&'a str>,
    at: usize,
}

impl<'a> Parser<'a> {
    fn peek(&self) -> Option<&'a str> {
        self.words.get(self.at).copied()
    }

    /// Parses items up to one of the closing marks, or to the end if there are none. Also returns whether `...` follows
    /// them.
    fn sequence(&mut self, closes: &[&str]) -> Result<(Vec<Argument>, bool), String> {
        let mut items: Vec<Argument> = Vec::new();
        // Whether the last item is a choice written without brackets, which another `|` extends.
        let mut open = false;
        let mut repeated = false;
        loop {
            let word = self.peek();
            if word.map_or(closes.is_empty(), |word| closes.contains(&word)) {
                self.at += 1;
                return Ok((join_tokens(items), repeated));
            }
            let word = word.ok_or("a bracket is not closed")?;
            if repeated {
                return Err(format!("'{word}' after '...'"));
            }
            match word {
                "]" | ">" => return Err(format!("'{word}' closes nothing")),
                "..." => {
                    self.at += 1;
                    repeated = true;
                }
                "|" => {
                    self.at += 1;
                    let unit = self.unit()?;
                    let last = items.pop().filter(|last| !last.optional).ok_or("'|' has nothing on its left")?;
                    let mut choices = if open { last.parts } else { vec![last] };
                    choices.push(unit);
                    items.push(Argument::several(Kind::OneOf, choices));
                    open = true;
                }
                "[" => {
                    self.at += 1;
                    let (group, again) = self.sequence(&["]"])?;
                    if again {
                        repeat(&mut items, group, open)?;
                    } else {
                        items.push(Argument { optional: true, ..Argument::block(group) });
                        open = false;
                    }
                }
                name if name.len() > 1 && name.ends_with('=') => {
                    items.push(self.parse_named(&name[..name.len() - 1])?);
                    open = false;
                }
                _ => {
                    items.push(self.unit()?);
                    open = false;
                }
            }
        }
    }

    /// Parses brackets after their name.
    fn parse_named(&mut self, name: &str) -> Result<Argument, String> {
        self.at += 2;
        match self.words.get(self.at - 1) {
            Some(&"<") => Ok(self.choice()?.with_name(name)),
            Some(&"[") => match self.sequence(&["]"])? {
                (group, false) => Ok(Argument { optional: true, ..Argument::block(group).with_name(name) }),
                _ => Err(format!("'{name}=' names a repetition")),
            },
            _ => Err(format!("'{name}=' names no brackets")),
        }
    }

    /// Parses the alternatives between `<` and `>`. Each is a sequence.
    fn choice(&mut self) -> Result<Argument, String> {
        let mut choices = Vec::new();
        loop {
            let (items, repeated) = self.sequence(&["|", ">"])?;
            if repeated || items.is_empty() {
                return Err("'...' or nothing inside '<>'".to_owned());
            }
            choices.push(Argument::block(items));
            if self.words[self.at - 1] == ">" {
                break;
            }
        }
        Ok(if choices.len() == 1 { choices.remove(0) } else { Argument::several(Kind::OneOf, choices) })
    }

    /// Parses a word, a choice in brackets, or a token with its values.
    fn unit(&mut self) -> Result<Argument, String> {
        let word = self.peek().ok_or("something is missing at the end")?;
        self.at += 1;
        if word == "<" {
            return self.choice();
        }
        if !is_plain(word) && !is_token(word) {
            return Err(format!("'{word}' is not understood"));
        }
        if !is_token(word) {
            return Argument::word(word);
        }
        if self.peek() == Some("<") {
            return Ok(self.unit()?.with_token(word));
        }
        let mut parts = Vec::new();
        while let Some(next) = self.peek().filter(|next| is_plain(next)) {
            parts.push(Argument::word(next)?);
            self.at += 1;
        }
        Ok(if parts.is_empty() { Argument::pure_token(word) } else { Argument::block(parts).with_token(word) })
    }
}

fn is_token(word: &str) -> bool {
    matches!(word, "=" | "~" | "*" | "$" | EMPTY)
        || word.starts_with(|c: char| c.is_ascii_uppercase()) && word == word.to_ascii_uppercase()
}

fn is_plain(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_lowercase())
        && !word.ends_with('=')
        && word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_:/=".contains(c))
}

/// `AGGREGATE SUM | MIN | MAX`: the token belongs to the choice after it.
fn join_tokens(items: Vec<Argument>) -> Vec<Argument> {
    let mut joined: Vec<Argument> = Vec::new();
    for item in items {
        let takes = matches!(item.kind, Kind::OneOf | Kind::Block) && item.token.is_none() && !item.optional;
        match joined.pop_if(|last| takes && last.kind == Kind::PureToken && !last.optional) {
            Some(token) => joined.push(Argument { token: token.token, ..item }),
            None => joined.push(item),
        }
    }
    joined
}

/// Marks the last items as repeatable. `group` must be equal to them.
fn repeat(items: &mut Vec<Argument>, group: Vec<Argument>, open: bool) -> Result<(), String> {
    let mismatch = || format!("'{}' repeats something else", Argument::block(group.clone()).name);
    if open {
        let choice = items.last_mut().ok_or_else(mismatch)?;
        return repeat(&mut choice.parts, group, false);
    }
    let last = items.last_mut().ok_or_else(mismatch)?;
    let one = Argument::block(group.clone());
    let bare = Argument { token: None, ..last.clone() };
    if one == *last && last.token.is_some() {
        last.multiple = true;
        last.multiple_token = true;
    } else if one == bare {
        last.multiple = true;
    } else {
        let start = items.len().checked_sub(group.len()).ok_or_else(mismatch)?;
        if items[start..] != group[..] {
            return Err(mismatch());
        }
        items.truncate(start);
        items.push(Argument { multiple: true, ..one });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
