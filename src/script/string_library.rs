//! The functions of Lua's `string` that would block the server: a killed script could not leave them.

use std::ffi::c_int;
use std::mem::MaybeUninit;

use memchr::memmem;
use mlua::ffi::{self, lua_State};

use super::error::count_steps;
use super::pattern::{Capture, Matcher};
use super::sandbox::{Original, original, replace_function};
use super::stack::{add_function, bytes, check_bytes, push, raise_with_position};
use crate::protocol::reply::before_nul;

/// Replaces the functions in the table on top.
pub(super) unsafe fn replace_functions(l: *mut lua_State) {
    // SAFETY: setting up.
    unsafe {
        add_function(l, b"find", find);
        add_function(l, b"match", match_);
        add_function(l, b"gmatch", gmatch);
        add_function(l, b"gfind", gmatch);
        add_function(l, b"gsub", gsub);
        replace_function(l, b"rep", Original::Rep, rep);
    }
}

/// Lua's `rep` appends also an empty text as often as the script says.
unsafe extern "C-unwind" fn rep(l: *mut lua_State) -> c_int {
    // SAFETY: a C function of a live VM that owns nothing; so are all below.
    unsafe {
        if check_bytes(l, 1).is_empty() {
            ffi::luaL_checkinteger(l, 2);
            push(l, b"");
            return 1;
        }
        original(l, Original::Rep)
    }
}

unsafe extern "C-unwind" fn find(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe { find_first(l, true) }
}

unsafe extern "C-unwind" fn match_(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe { find_first(l, false) }
}

/// Returns the captures of the first match, and its position if `with_position`.
unsafe fn find_first(l: *mut lua_State, with_position: bool) -> c_int {
    // SAFETY: as above; subject and pattern stay on the stack.
    unsafe {
        let (subject, pattern) = (check_bytes(l, 1), check_bytes(l, 2));
        let first = match ffi::luaL_optinteger(l, 3, 1) as i64 {
            from_end @ ..0 => (subject.len() as i64 + from_end).max(0) as usize,
            from_start => (from_start.max(1) as usize - 1).min(subject.len()),
        };
        let is_special =
            |byte: &u8| matches!(byte, b'^' | b'$' | b'*' | b'+' | b'?' | b'.' | b'(' | b'[' | b'%' | b'-');
        let is_plain = || !before_nul(pattern).iter().any(is_special);
        if with_position && (ffi::lua_toboolean(l, 4) != 0 || is_plain()) {
            if let Some(at) = memmem::find(&subject[first..], pattern) {
                return push_position(l, first + at, first + at + pattern.len());
            }
        } else {
            let (anchored, pattern) = strip_anchor(pattern);
            let mut matcher = Matcher::new(l, subject, pattern);
            if let Some((start, end)) = matcher.find(first, if anchored { first } else { subject.len() }) {
                if with_position {
                    return push_position(l, start, end) + push_captures(l, &matcher, None);
                }
                return push_captures(l, &matcher, Some(&subject[start..end]));
            }
        }
        ffi::lua_pushnil(l);
    }
    1
}

unsafe fn push_position(l: *mut lua_State, start: usize, end: usize) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::lua_pushinteger(l, start as ffi::lua_Integer + 1);
        ffi::lua_pushinteger(l, end as ffi::lua_Integer);
    }
    2
}

/// Whether the pattern begins with `^`, and the rest of it.
fn strip_anchor(pattern: &[u8]) -> (bool, &[u8]) {
    pattern.strip_prefix(b"^").map_or((false, pattern), |rest| (true, rest))
}

/// Pushes all captures of the last match, or `whole` if the pattern has none.
unsafe fn push_captures(l: *mut lua_State, matcher: &Matcher<'_>, whole: Option<&[u8]>) -> c_int {
    // SAFETY: as above.
    unsafe {
        let count = matcher.captures().len().max(usize::from(whole.is_some()));
        ffi::luaL_checkstack_(l, count as c_int, c"too many captures".as_ptr());
        (0..count).for_each(|index| push_capture(l, matcher, index, whole.unwrap_or_default()));
        count as c_int
    }
}

/// Pushes one capture. If the pattern has none, the first is the `whole` match.
unsafe fn push_capture(l: *mut lua_State, matcher: &Matcher<'_>, index: usize, whole: &[u8]) {
    // SAFETY: as above.
    unsafe {
        match matcher.captures().get(index) {
            None if index == 0 => push(l, whole),
            None => raise_with_position(l, c"invalid capture index"),
            Some(Capture::Open { .. }) => raise_with_position(l, c"unfinished capture"),
            Some(Capture::Position(at)) => ffi::lua_pushinteger(l, *at as ffi::lua_Integer + 1),
            Some(&Capture::Text { start, end }) => push(l, &matcher.subject[start..end]),
        }
    }
}

/// Returns an iterator function. Its upvalues are the subject, the pattern, and where the next search begins.
unsafe extern "C-unwind" fn gmatch(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        check_bytes(l, 1);
        check_bytes(l, 2);
        ffi::lua_settop(l, 2);
        ffi::lua_pushinteger(l, 0);
        ffi::lua_pushcclosure(l, next_match, 3);
    }
    1
}

unsafe extern "C-unwind" fn next_match(l: *mut lua_State) -> c_int {
    // SAFETY: as above; `gmatch` has checked the types of the upvalues, which live as long as this function.
    unsafe {
        let subject = bytes(l, ffi::lua_upvalueindex(1));
        let mut matcher = Matcher::new(l, subject, bytes(l, ffi::lua_upvalueindex(2)));
        let first = ffi::lua_tointeger(l, ffi::lua_upvalueindex(3)) as usize;
        let Some((start, end)) = matcher.find(first, subject.len()) else { return 0 };
        // After an empty match the next search begins one byte later.
        ffi::lua_pushinteger(l, end.max(start + 1) as ffi::lua_Integer);
        ffi::lua_replace(l, ffi::lua_upvalueindex(3));
        push_captures(l, &matcher, Some(&subject[start..end]))
    }
}

unsafe extern "C-unwind" fn gsub(l: *mut lua_State) -> c_int {
    // SAFETY: as above; `luaL_buffinit` fills the buffer, which keeps its memory on the Lua stack.
    unsafe {
        let subject = check_bytes(l, 1);
        let (anchored, pattern) = strip_anchor(check_bytes(l, 2));
        let kind = ffi::lua_type(l, 3);
        let limit = ffi::luaL_optinteger(l, 4, subject.len() as ffi::lua_Integer + 1) as c_int;
        let is_valid = [ffi::LUA_TNUMBER, ffi::LUA_TSTRING, ffi::LUA_TFUNCTION, ffi::LUA_TTABLE].contains(&kind);
        ffi::luaL_argcheck(l, c_int::from(is_valid), 3, c"string/function/table expected".as_ptr());
        let mut matcher = Matcher::new(l, subject, pattern);
        let mut buffer = MaybeUninit::<ffi::luaL_Buffer>::uninit();
        let result = buffer.as_mut_ptr();
        ffi::luaL_buffinit(l, result);
        let (mut at, mut count) = (0, 0);
        while count < limit {
            let end = matcher.match_at(at);
            if let Some(end) = end {
                count += 1;
                add_replacement(l, result, &matcher, &subject[at..end]);
            }
            match end {
                Some(end) if end > at => at = end,
                _ if at < subject.len() => {
                    ffi::luaL_addchar(result, subject[at] as _);
                    at += 1;
                }
                _ => break,
            }
            if anchored {
                break;
            }
        }
        add_bytes(result, &subject[at..]);
        ffi::luaL_pushresult(result);
        ffi::lua_pushinteger(l, count as ffi::lua_Integer);
    }
    2
}

unsafe fn add_bytes(result: *mut ffi::luaL_Buffer, text: &[u8]) {
    // SAFETY: `gsub` has initialized the buffer.
    unsafe { ffi::luaL_addlstring(result, text.as_ptr().cast(), text.len()) }
}

/// Adds the replacement of one match: argument 3 is a text, a function or a table.
unsafe fn add_replacement(l: *mut lua_State, result: *mut ffi::luaL_Buffer, matcher: &Matcher<'_>, whole: &[u8]) {
    // SAFETY: as above; `gsub` has checked the type of argument 3.
    unsafe {
        match ffi::lua_type(l, 3) {
            ffi::LUA_TFUNCTION => {
                ffi::lua_pushvalue(l, 3);
                let count = push_captures(l, matcher, Some(whole));
                ffi::lua_call(l, count, 1);
            }
            ffi::LUA_TTABLE => {
                push_capture(l, matcher, 0, whole);
                ffi::lua_gettable(l, 3);
            }
            _ => return add_template(l, result, matcher, whole),
        }
        if ffi::lua_toboolean(l, -1) == 0 {
            ffi::lua_pop(l, 1);
            push(l, whole);
        } else if ffi::lua_isstring(l, -1) == 0 {
            ffi::luaL_error(l, c"invalid replacement value (a %s)".as_ptr(), ffi::luaL_typename(l, -1));
        }
        ffi::luaL_addvalue(result);
    }
}

/// Adds the text of argument 3, in which `%0` stands for the whole match, and `%1` to `%9` for captures.
unsafe fn add_template(l: *mut lua_State, result: *mut ffi::luaL_Buffer, matcher: &Matcher<'_>, whole: &[u8]) {
    // SAFETY: as above.
    unsafe {
        let template = check_bytes(l, 3);
        count_steps(l, template.len());
        let mut template = template.iter();
        while let Some(&byte) = template.next() {
            match if byte == b'%' { template.next().copied().unwrap_or(0) } else { byte } {
                b'0' if byte == b'%' => add_bytes(result, whole),
                digit @ b'1'..=b'9' if byte == b'%' => {
                    push_capture(l, matcher, usize::from(digit - b'1'), whole);
                    ffi::luaL_addvalue(result);
                }
                other => ffi::luaL_addchar(result, other as _),
            }
        }
    }
}
