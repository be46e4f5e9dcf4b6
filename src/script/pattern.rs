//! Matches the patterns of Lua 5.1. Some patterns take hours, so the matcher counts its steps, and a killed script ends
//! in the middle of a match.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::slice;

use mlua::ffi::lua_State;

use super::error::end_killed_script;
use super::stack::raise_with_position;
use super::state::{State, state};
use crate::base::limits::{LUA_CAPTURES_MAX, PATTERN_PARTS_MAX};

/// What a pair of parentheses has matched.
#[derive(Clone, Copy)]
pub(super) enum Capture {
    /// The closing parenthesis has not been reached.
    Open {
        start: usize,
    },
    Text {
        start: usize,
        end: usize,
    },
    /// `()`: a position in the subject.
    Position(usize),
}

/// Matches one pattern with one subject. Owns no memory, because errors leave it without running destructors.
pub(super) struct Matcher<'a> {
    l: *mut lua_State,
    state: &'a State,
    pub(super) subject: &'a [u8],
    /// Without the `^` at its start.
    pattern: &'a [u8],
    /// The first `capture_count` are initialized.
    captures: [MaybeUninit<Capture>; LUA_CAPTURES_MAX],
    capture_count: usize,
}

impl<'a> Matcher<'a> {
    /// As in Lua 5.1, a pattern ends at its first NUL byte.
    ///
    /// # Safety
    /// A C function of `l` calls this and all methods, and no frame between owns memory.
    pub(super) unsafe fn new(l: *mut lua_State, subject: &'a [u8], pattern: &'a [u8]) -> Self {
        let pattern = crate::protocol::reply::before_nul(pattern);
        // SAFETY: by contract.
        let state = unsafe { state(l) };
        let captures = [const { MaybeUninit::uninit() }; LUA_CAPTURES_MAX];
        let matcher = Self { l, state, subject, pattern, captures, capture_count: 0 };
        if pattern.len() > PATTERN_PARTS_MAX
            && pattern.iter().filter(|byte| b"?*+-".contains(byte)).count() > PATTERN_PARTS_MAX
        {
            matcher.fail(c"pattern too complex");
        }
        matcher
    }

    /// The first match that begins at `first` or later, and at `last` or earlier.
    pub(super) fn find(&mut self, first: usize, last: usize) -> Option<(usize, usize)> {
        (first..=last).find_map(|start| Some((start, self.match_at(start)?)))
    }

    /// The end of the match that begins at `start`.
    pub(super) fn match_at(&mut self, start: usize) -> Option<usize> {
        self.capture_count = 0;
        self.match_from(start, 0)
    }

    /// The captures of the last match.
    pub(super) fn captures(&self) -> &[Capture] {
        // SAFETY: these are initialized.
        unsafe { slice::from_raw_parts(self.captures.as_ptr().cast(), self.capture_count) }
    }

    fn fail(&self, text: &CStr) -> ! {
        // SAFETY: by the contract of `new`.
        unsafe { raise_with_position(self.l, text) }
    }

    #[inline]
    fn count_steps(&self, steps: usize) {
        if self.state.is_killed_after(steps) {
            // SAFETY: by the contract of `new`.
            unsafe { end_killed_script(self.l) }
        }
    }

    /// The byte of the pattern at `at`; 0 after its end.
    #[inline]
    fn pattern_byte(&self, at: usize) -> u8 {
        self.pattern.get(at).copied().unwrap_or(0)
    }

    /// Matches the pattern from `p` on with the subject from `s` on. Returns the end of the match.
    fn match_from(&mut self, mut s: usize, mut p: usize) -> Option<usize> {
        loop {
            self.count_steps(1);
            match (self.pattern_byte(p), self.pattern_byte(p + 1)) {
                (0, _) => return Some(s),
                (b'(', b')') => return self.begin_capture(s, p + 2, Capture::Position(s)),
                (b'(', _) => return self.begin_capture(s, p + 1, Capture::Open { start: s }),
                (b')', _) => return self.end_capture(s, p + 1),
                (b'$', 0) => return (s == self.subject.len()).then_some(s),
                (b'%', b'b') => {
                    s = self.match_balanced(s, p + 2)?;
                    p += 4;
                }
                (b'%', b'f') => {
                    p += 2;
                    if self.pattern_byte(p) != b'[' {
                        self.fail(c"missing '[' after '%f' in pattern");
                    }
                    let end = self.item_end(p);
                    let before = if s == 0 { 0 } else { self.subject[s - 1] };
                    let after = self.subject.get(s).copied().unwrap_or(0);
                    if self.set_contains(p, end, before) || !self.set_contains(p, end, after) {
                        return None;
                    }
                    p = end;
                }
                (b'%', digit @ b'0'..=b'9') => {
                    s = self.match_capture(s, digit)?;
                    p += 2;
                }
                _ => {
                    let end = self.item_end(p);
                    let matches = self.item_matches(s, p, end);
                    match self.pattern_byte(end) {
                        b'?' => {
                            if matches && let Some(found) = self.match_from(s + 1, end + 1) {
                                return Some(found);
                            }
                            p = end + 1;
                        }
                        b'*' => return self.match_longest(s, p, end),
                        b'+' => return if matches { self.match_longest(s + 1, p, end) } else { None },
                        b'-' => return self.match_shortest(s, p, end),
                        _ if !matches => return None,
                        _ => {
                            s += 1;
                            p = end;
                        }
                    }
                }
            }
        }
    }

    /// The end of the item at `p`, which matches one byte: a byte, a class such as `%a`, or a set.
    #[inline]
    fn item_end(&self, p: usize) -> usize {
        match self.pattern_byte(p) {
            b'%' if self.pattern_byte(p + 1) == 0 => self.fail(c"malformed pattern (ends with '%')"),
            b'%' => p + 2,
            b'[' => self.set_end(p),
            _ => p + 1,
        }
    }

    fn set_end(&self, p: usize) -> usize {
        let mut at = if self.pattern_byte(p + 1) == b'^' { p + 2 } else { p + 1 };
        loop {
            // The first byte belongs to the set even if it is a bracket.
            match self.pattern_byte(at) {
                0 => self.fail(c"malformed pattern (missing ']')"),
                b'%' if self.pattern_byte(at + 1) != 0 => at += 2,
                _ => at += 1,
            }
            if self.pattern_byte(at) == b']' {
                self.count_steps(at - p);
                return at + 1;
            }
        }
    }

    /// Whether the item in `p..end` matches the byte of the subject at `s`.
    #[inline]
    fn item_matches(&self, s: usize, p: usize, end: usize) -> bool {
        let Some(&byte) = self.subject.get(s) else { return false };
        match self.pattern_byte(p) {
            b'.' => true,
            b'%' => class_contains(self.pattern_byte(p + 1), byte),
            b'[' => self.set_contains(p, end, byte),
            other => other == byte,
        }
    }

    /// Whether the set in `p..end` contains the byte.
    fn set_contains(&self, p: usize, end: usize, byte: u8) -> bool {
        self.count_steps(end - p);
        let set = &self.pattern[p + 1..end - 1];
        let (negated, mut set) = set.strip_prefix(b"^").map_or((false, set), |rest| (true, rest));
        loop {
            let found = match *set {
                [] => return negated,
                [b'%', letter, ref rest @ ..] => {
                    set = rest;
                    class_contains(letter, byte)
                }
                [low, b'-', high, ref rest @ ..] => {
                    set = rest;
                    (low..=high).contains(&byte)
                }
                [single, ref rest @ ..] => {
                    set = rest;
                    single == byte
                }
            };
            if found {
                return !negated;
            }
        }
    }

    /// `*` and `+`: tries the longest repetition first.
    fn match_longest(&mut self, s: usize, p: usize, end: usize) -> Option<usize> {
        let mut last = s;
        while self.item_matches(last, p, end) {
            self.count_steps(1);
            last += 1;
        }
        (s..=last).rev().find_map(|at| self.match_from(at, end + 1))
    }

    /// `-`: tries the shortest repetition first.
    fn match_shortest(&mut self, mut s: usize, p: usize, end: usize) -> Option<usize> {
        loop {
            if let Some(found) = self.match_from(s, end + 1) {
                return Some(found);
            }
            if !self.item_matches(s, p, end) {
                return None;
            }
            s += 1;
        }
    }

    /// `%bxy`: text that begins with x, ends with y, and contains as many of one as of the other.
    fn match_balanced(&self, s: usize, p: usize) -> Option<usize> {
        let (open, close) = (self.pattern_byte(p), self.pattern_byte(p + 1));
        if open == 0 || close == 0 {
            self.fail(c"unbalanced pattern");
        }
        if self.subject.get(s) != Some(&open) {
            return None;
        }
        let mut nesting = 1;
        for (at, &byte) in self.subject.iter().enumerate().skip(s + 1) {
            self.count_steps(1);
            if byte == close {
                nesting -= 1;
                if nesting == 0 {
                    return Some(at + 1);
                }
            } else if byte == open {
                nesting += 1;
            }
        }
        None
    }

    fn begin_capture(&mut self, s: usize, p: usize, capture: Capture) -> Option<usize> {
        if self.capture_count >= LUA_CAPTURES_MAX {
            self.fail(c"too many captures");
        }
        self.captures[self.capture_count].write(capture);
        self.capture_count += 1;
        let end = self.match_from(s, p);
        if end.is_none() {
            self.capture_count -= 1;
        }
        end
    }

    fn end_capture(&mut self, s: usize, p: usize) -> Option<usize> {
        let open = |capture: &Capture| if let Capture::Open { start } = capture { Some(*start) } else { None };
        let found = self.captures().iter().enumerate().rev().find_map(|(index, capture)| Some((index, open(capture)?)));
        let Some((index, start)) = found else { self.fail(c"invalid pattern capture") };
        self.captures[index].write(Capture::Text { start, end: s });
        let end = self.match_from(s, p);
        if end.is_none() {
            self.captures[index].write(Capture::Open { start });
        }
        end
    }

    /// `%1` to `%9`: the same text as that capture.
    fn match_capture(&self, s: usize, digit: u8) -> Option<usize> {
        let index = usize::from(digit).checked_sub(usize::from(b'1'));
        match index.and_then(|index| self.captures().get(index)) {
            None | Some(Capture::Open { .. }) => self.fail(c"invalid capture index"),
            Some(Capture::Position(_)) => None,
            Some(&Capture::Text { start, end }) => {
                let text = &self.subject[start..end];
                self.count_steps(text.len());
                self.subject[s..].starts_with(text).then_some(s + text.len())
            }
        }
    }
}

/// Whether the class `%letter` contains the byte. An upper-case letter stands for the complement.
fn class_contains(letter: u8, byte: u8) -> bool {
    let found = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        // VT is a space in C, but not in Rust.
        b's' => byte.is_ascii_whitespace() || byte == 0x0b,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    found != letter.is_ascii_uppercase()
}
