//! Generates the reference of the manual from the declarations in the code. One test for each page checks that the page
//! is current, and `make reference` writes it. The page of metrics needs a running server: see `tests/reference.rs`.

mod commands;
mod limits;
mod options;
mod page;
