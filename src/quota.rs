//! The quota: which writes may run when memory or disk space is short.
