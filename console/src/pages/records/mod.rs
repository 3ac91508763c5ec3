//! Browsing, searching, following and producing records.

mod export;
mod format;
mod produce;
mod resend;
mod search;
mod show;
mod single;

pub(crate) use self::export::export;
pub(crate) use self::produce::produce;
pub(crate) use self::resend::{delete_key, resend};
pub(crate) use self::search::{follow, page};
pub(super) use self::show::{link, notices, preview};
pub(crate) use self::single::single;
