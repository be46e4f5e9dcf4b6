//! [`Typed`]: converts a value to the type that a command needs.

use crate::data_types::value::{Hash, List, Set, SortedSet, Stream, StringValue, Value};

/// The value has another type than the command needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrongType;

/// One of the types of a [`Value`].
pub(crate) trait Typed: Sized {
    /// The value, if it has this type.
    fn of(value: &Value) -> Option<&Self>;
    /// The value, if it has this type, to modify it.
    fn of_mut(value: &mut Value) -> Option<&mut Self>;
    /// An empty value of this type.
    fn empty() -> Value;
}

macro_rules! typed {
    ($type:ty, $variant:ident, $empty:expr) => {
        impl Typed for $type {
            fn of(value: &Value) -> Option<&Self> {
                if let Value::$variant(inner) = value { Some(inner) } else { None }
            }
            fn of_mut(value: &mut Value) -> Option<&mut Self> {
                if let Value::$variant(inner) = value { Some(inner) } else { None }
            }
            fn empty() -> Value {
                Value::$variant($empty)
            }
        }
    };
}

typed!(StringValue, String, StringValue::raw());
typed!(List, List, List::new());
typed!(Hash, Hash, Hash::new());
typed!(Set, Set, Set::new());
typed!(SortedSet, SortedSet, SortedSet::new());
typed!(Stream, Stream, Stream::new());
