//! Hides the value of a string key. A string that looks like a lock can be a secret, such as `unlock-code:77`.

use hmac::{Hmac, KeyInit, Mac};
use rand::TryRng;
use rand::rngs::SysRng;
use sha2::Sha256;
use std::sync::LazyLock;

/// How a digest begins.
pub(crate) const DIGEST_MARK: &str = "digest:";

/// Has a random key, which never leaves the process. Without it, a reader could find a short value by trying all.
static KEYED: LazyLock<Hmac<Sha256>> = LazyLock::new(|| {
    let mut secret = [0; 32];
    SysRng.try_fill_bytes(&mut secret).expect("the server has got random numbers at its start");
    Hmac::new_from_slice(&secret).expect("a key has any length")
});

/// `digest:` and twelve hexadecimal digits. Equal values have equal digests until the process ends.
pub(crate) fn digest(value: &[u8]) -> String {
    let mac = KEYED.clone().chain_update(value).finalize().into_bytes();
    format!("{DIGEST_MARK}{:012x}", mac[..6].iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}
