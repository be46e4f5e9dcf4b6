//! Passwords, stored only as SHA-256 hashes.

use super::error::RuleError;
use sha2::{Digest as _, Sha256};

/// The hash of a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Hash([u8; 32]);

impl Hash {
    pub(super) fn of(password: &[u8]) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// Parses 64 lower-case hexadecimal digits.
    pub(super) fn parse(hex: &[u8]) -> Result<Self, RuleError> {
        let mut hash = [0; 32];
        if hex.len() != 2 * hash.len() {
            return Err(RuleError::BadHash);
        }
        for (byte, &[high, low]) in hash.iter_mut().zip(hex.as_chunks().0) {
            *byte = digit(high)? << 4 | digit(low)?;
        }
        Ok(Self(hash))
    }

    pub(super) fn hex(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Compares in constant time.
    pub(super) fn same(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0).fold(0, |differs, (a, b)| differs | (a ^ b)) == 0
    }
}

fn digit(byte: u8) -> Result<u8, RuleError> {
    match byte {
        b'0'..=b'9' => Ok(byte - b'0'),
        b'a'..=b'f' => Ok(byte - b'a' + 10),
        _ => Err(RuleError::BadHash),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_has_64_lower_case_digits() {
        let hash = Hash::of(b"x");
        assert_eq!(hash.hex(), "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881");
        assert!(Hash::parse(hash.hex().as_bytes()).is_ok_and(|again| again.same(&hash)));
        assert!(!hash.same(&Hash::of(b"y")));
        for bad in [hash.hex().to_uppercase(), hash.hex()[1..].to_owned(), "g".repeat(64), String::new()] {
            assert_eq!(Hash::parse(bad.as_bytes()), Err(RuleError::BadHash), "{bad}");
        }
    }
}
