//! The generated codec and its visitors. The tests share one executable, because each one costs a link.

mod api_versions;
mod private;
mod versions;
mod visitors;
