//! The table that holds each string of a VM once, in the place of Lua's own (`lstring.c`).
//!
//! Lua 5.1 finds a string by a hash of at most 32 of its characters, so a client can send thousands of strings with the
//! same hash, and each of them is compared with all others. Here, hashes are equal to those of Redis, which hashes all
//! characters; `pairs` returns keys in the order of their hashes. Once too many strings share a bucket, further ones
//! are hashed with a secret key.
//!
//! The linker takes the functions of this file instead of Lua's, because they have the same names.

use std::ffi::{c_int, c_void};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{ptr, slice};

use mlua::ffi::{LUA_TSTRING, LUA_TUSERDATA, lua_State};

use super::layout::{Buckets, Text, Thread, Userdata};

/// Up to this length, each character of a string changes its hash.
const FULLY_HASHED_LEN: usize = 127;
/// A bucket with this many strings gets no further ones. Random strings never reach it.
const BUCKET_LEN_MAX: usize = 32;
/// Both colours of objects that the collector has not visited.
const WHITES: u8 = 0b11;
/// The phase of the collector in which it frees strings.
const SWEEPS_STRINGS: u8 = 2;

unsafe extern "C-unwind" {
    /// Allocates, changes the size, or frees. Raises a Lua error if there is no memory.
    fn luaM_realloc_(l: *mut lua_State, block: *mut c_void, old: usize, new: usize) -> *mut c_void;
}

/// Whether any VM has had a full bucket. Then strings may have a keyed hash.
static KEYED_HASHES: AtomicBool = AtomicBool::new(false);
static KEY: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);

/// The hash that Redis's Lua computes, except that only some characters of long strings count.
fn plain_hash(text: &[u8]) -> u32 {
    let step = text.len() / (FULLY_HASHED_LEN + 1) + 1;
    #[allow(clippy::cast_possible_truncation, reason = "Lua truncates it too")]
    let seed = text.len() as u32;
    let mix = |hash: u32, byte: &u8| hash ^ (hash << 5).wrapping_add(hash >> 2).wrapping_add(u32::from(*byte));
    match step {
        // The compiler unrolls this loop, which hashes each key and each owner of a lock.
        1 => text.iter().rfold(seed, mix),
        _ => text.rchunks_exact(step).filter_map(<[u8]>::last).fold(seed, mix),
    }
}

#[allow(clippy::cast_possible_truncation, reason = "each half of the hash is as good as the other")]
fn keyed_hash(text: &[u8]) -> u32 {
    KEY.hash_one(text) as u32
}

impl Buckets {
    /// Where the chain of strings with this hash starts.
    fn bucket(&self, hash: u32) -> *mut *mut Text {
        // The number of buckets is a power of two.
        self.first.wrapping_add(hash as usize & (self.buckets as usize - 1))
    }

    /// Looks for a string that has this `hash`. Returns null if it is not there, and the number of strings that were
    /// compared.
    ///
    /// # Safety
    /// The table is that of a live VM.
    unsafe fn find(&self, text: &[u8], hash: u32) -> (*mut Text, usize) {
        let mut compared = 0;
        // SAFETY: each chain consists of live strings and ends with null.
        unsafe {
            let mut entry = *self.bucket(hash);
            while !entry.is_null() {
                if (*entry).hash == hash && slice::from_raw_parts(entry.add(1).cast::<u8>(), (*entry).len) == text {
                    break;
                }
                entry = (*entry).next;
                compared += 1;
            }
            (entry, compared)
        }
    }

    /// # Safety
    /// As above; `entry` is in no bucket.
    unsafe fn insert(&self, entry: *mut Text) {
        // SAFETY: by contract.
        unsafe {
            let bucket = self.bucket((*entry).hash);
            (*entry).next = *bucket;
            *bucket = entry;
        }
    }
}

/// Returns the string with these characters, which it creates if the VM has none.
#[unsafe(no_mangle)]
unsafe extern "C-unwind" fn luaS_newlstr(l: *mut lua_State, text: *const u8, len: usize) -> *mut Text {
    // SAFETY: Lua passes a live VM and a valid range; the frame owns nothing when an allocation raises an error.
    unsafe {
        let shared = (*l.cast::<Thread>()).shared;
        let text = if len == 0 { &[] } else { slice::from_raw_parts(text, len) };
        let mut hash = plain_hash(text);
        let (mut found, compared) = (*shared).strings.find(text, hash);
        if found.is_null() && compared >= BUCKET_LEN_MAX {
            KEYED_HASHES.store(true, Ordering::Relaxed);
        }
        if found.is_null() && KEYED_HASHES.load(Ordering::Relaxed) {
            let keyed = keyed_hash(text);
            found = (*shared).strings.find(text, keyed).0;
            if compared >= BUCKET_LEN_MAX {
                hash = keyed;
            }
        }
        if !found.is_null() {
            // The collector was about to free it.
            if (*found).marks & ((*shared).current_white ^ WHITES) & WHITES != 0 {
                (*found).marks ^= WHITES;
            }
            return found;
        }

        let created = luaM_realloc_(l, ptr::null_mut(), 0, size_of::<Text>() + len + 1).cast::<Text>();
        let marks = (*shared).current_white & WHITES;
        created.write(Text { next: ptr::null_mut(), kind: LUA_TSTRING as u8, marks, reserved_word: 0, hash, len });
        let characters = created.add(1).cast::<u8>();
        ptr::copy_nonoverlapping(text.as_ptr(), characters, len);
        characters.add(len).write(0);
        let strings = &mut (*shared).strings;
        strings.insert(created);
        strings.strings += 1;
        if strings.strings > strings.buckets as u32 && strings.buckets <= c_int::MAX / 2 {
            let buckets = strings.buckets * 2;
            luaS_resize(l, buckets);
        }
        created
    }
}

/// Changes the number of buckets, which is a power of two.
#[unsafe(no_mangle)]
unsafe extern "C-unwind" fn luaS_resize(l: *mut lua_State, buckets: c_int) {
    // SAFETY: as above.
    unsafe {
        let shared = (*l.cast::<Thread>()).shared;
        if (*shared).collector_phase == SWEEPS_STRINGS {
            return;
        }
        let size = |buckets: c_int| buckets as usize * size_of::<*mut Text>();
        let first = luaM_realloc_(l, ptr::null_mut(), 0, size(buckets)).cast::<*mut Text>();
        first.write_bytes(0, buckets as usize);
        let strings = &mut (*shared).strings;
        let resized = Buckets { first, strings: strings.strings, buckets };
        let old = std::mem::replace(strings, resized);
        for nth in 0..old.buckets as usize {
            let mut entry = *old.first.add(nth);
            while !entry.is_null() {
                let next = (*entry).next;
                strings.insert(entry);
                entry = next;
            }
        }
        luaM_realloc_(l, old.first.cast(), size(old.buckets), 0);
    }
}

/// Creates a userdata of `len` bytes. The collector expects it in the list that starts at the main thread.
#[unsafe(no_mangle)]
unsafe extern "C-unwind" fn luaS_newudata(l: *mut lua_State, len: usize, environment: *mut c_void) -> *mut Userdata {
    // SAFETY: as above.
    unsafe {
        let shared = (*l.cast::<Thread>()).shared;
        let created = luaM_realloc_(l, ptr::null_mut(), 0, size_of::<Userdata>().saturating_add(len));
        let main_thread = (*shared).main_thread;
        created.cast::<Userdata>().write(Userdata {
            next: (*main_thread).next,
            kind: LUA_TUSERDATA as u8,
            marks: (*shared).current_white & WHITES,
            metatable: ptr::null_mut(),
            environment,
            len,
        });
        (*main_thread).next = created;
        created.cast()
    }
}
