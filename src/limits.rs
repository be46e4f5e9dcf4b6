//! The limits that a user can meet, each with its reason.
