//! Data directories that are damaged, or that are copies.

mod copies;
mod repair;
