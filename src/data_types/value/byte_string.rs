//! Compact storage for byte strings: the building blocks of the types.
//!
//! All types here have alignment 1. A pointer with alignment 8 would need padding after each enum tag, and a
//! [`Value`](super::Value) would take 16 bytes instead of 10.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The two reference counts of an [`Arc`].
pub(super) const ARC_COUNTER_BYTES: usize = 2 * size_of::<usize>();

/// A `Box` with alignment 1, so that an enum of such boxes takes 9 bytes instead of 16.
#[repr(Rust, packed)]
pub(super) struct UnalignedBox<T>(Box<T>);

impl<T> UnalignedBox<T> {
    pub(super) fn new(inner: T) -> Self {
        UnalignedBox(Box::new(inner))
    }
}

impl<T> Deref for UnalignedBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        #[expect(clippy::explicit_auto_deref, reason = "auto-deref would borrow the box, which may be unaligned")]
        &*self.0
    }
}

impl<T> DerefMut for UnalignedBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        #[expect(clippy::explicit_auto_deref, reason = "auto-deref would borrow the box, which may be unaligned")]
        &mut *self.0
    }
}

impl<T: Clone> Clone for UnalignedBox<T> {
    fn clone(&self) -> Self {
        UnalignedBox::new(T::clone(self))
    }
}

impl<T: fmt::Debug> fmt::Debug for UnalignedBox<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

/// A copy-on-write box with alignment 1. A snapshot clones it in O(1). Only a command that changes the contents before
/// the snapshot has written them makes a copy.
#[derive(Clone, Debug)]
pub(super) struct CowBox<T>(UnalignedBox<Arc<T>>);

impl<T: Clone> CowBox<T> {
    pub(super) fn new(inner: T) -> Self {
        CowBox(UnalignedBox::new(Arc::new(inner)))
    }
}

impl<T> Deref for CowBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for CowBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

macro_rules! blocks {
    ($($name:ident = $size:literal),* $(,)?) => {
        /// A heap block of one of the size classes of the allocator, with a thin pointer.
        #[derive(Clone, Debug)]
        pub(super) enum Block {
            Empty,
            $($name(UnalignedBox<[u8; $size]>),)*
        }

        impl Block {
            /// The size of the block that [`Block::filled`] allocates for `len` bytes; `len` itself if it exceeds the
            /// largest block.
            pub(super) fn size_for(len: usize) -> usize {
                if len == 0 {
                    return 0;
                }
                $(if len <= $size {
                    return $size;
                })*
                len
            }

            /// The smallest block with space for `len` bytes, each of them `fill`.
            ///
            /// Panics if `len` exceeds [`Block::MAX_LEN`].
            #[inline(always)]
            pub(super) fn filled(len: usize, fill: u8) -> Block {
                if len == 0 {
                    return Block::Empty;
                }
                $(if len <= $size {
                    return Block::$name(UnalignedBox::new([fill; $size]));
                })*
                panic!("no block holds {len} bytes")
            }

            #[inline]
            pub(super) fn as_slice(&self) -> &[u8] {
                match self {
                    Block::Empty => &[],
                    $(Block::$name(bytes) => &bytes[..],)*
                }
            }

            #[inline]
            pub(super) fn as_mut_slice(&mut self) -> &mut [u8] {
                match self {
                    Block::Empty => &mut [],
                    $(Block::$name(bytes) => &mut bytes[..],)*
                }
            }
        }
    };
}

blocks! {
    B16 = 16, B24 = 24, B32 = 32, B40 = 40, B48 = 48, B56 = 56, B64 = 64, B80 = 80, B96 = 96, B112 = 112,
    B128 = 128, B160 = 160, B192 = 192, B224 = 224, B256 = 256,
}

impl Block {
    /// The maximum size of a block.
    pub(super) const MAX_LEN: usize = 256;
}

/// An immutable byte string: up to 7 bytes are stored inline, up to 255 bytes in a [`Block`] after their length, longer
/// ones in a slice that clones share.
#[derive(Clone)]
pub(super) enum ByteString {
    Inline { len: u8, bytes: [u8; ByteString::INLINE] },
    Block(Block),
    Large(UnalignedBox<Arc<[u8]>>),
}

const _: () = assert!(size_of::<Block>() == 9 && size_of::<ByteString>() == 9);

impl ByteString {
    const INLINE: usize = 7;

    #[inline]
    pub(super) fn as_slice(&self) -> &[u8] {
        match self {
            ByteString::Inline { len, bytes } => &bytes[..usize::from(*len)],
            ByteString::Block(block) => {
                let bytes = block.as_slice();
                &bytes[1..=usize::from(bytes[0])]
            }
            ByteString::Large(bytes) => bytes,
        }
    }

    /// Heap bytes.
    pub(super) fn memory_usage(&self) -> usize {
        match self {
            ByteString::Inline { .. } => 0,
            ByteString::Block(block) => block.as_slice().len(),
            ByteString::Large(bytes) => size_of::<Arc<[u8]>>() + ARC_COUNTER_BYTES + bytes.len(),
        }
    }

    /// Copies the bytes if a clone may share them.
    pub(super) fn unshare(&mut self) {
        if let ByteString::Large(_) = self {
            *self = ByteString::from(self.as_slice());
        }
    }
}

impl From<&[u8]> for ByteString {
    fn from(source: &[u8]) -> ByteString {
        match u8::try_from(source.len()) {
            Ok(len) if source.len() <= ByteString::INLINE => {
                let mut bytes = [0; ByteString::INLINE];
                bytes[..source.len()].copy_from_slice(source);
                ByteString::Inline { len, bytes }
            }
            Ok(len) => {
                let mut block = Block::filled(source.len() + 1, 0);
                let bytes = block.as_mut_slice();
                bytes[0] = len;
                bytes[1..=source.len()].copy_from_slice(source);
                ByteString::Block(block)
            }
            Err(_) => ByteString::Large(UnalignedBox::new(source.into())),
        }
    }
}

impl PartialEq for ByteString {
    fn eq(&self, other: &ByteString) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for ByteString {}

impl fmt::Debug for ByteString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.as_slice().escape_ascii())
    }
}
