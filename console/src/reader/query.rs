//! What a request asks the reader for.

use client::Isolation;
use records::filter::Filter;
use records::position::{self, Start};

use super::Cursor;
use crate::http::Request;
use crate::problem::{Problem, Result};

/// The order of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Order {
    #[default]
    Oldest,
    Newest,
}

impl Order {
    /// The end of `unread` at which a read continues.
    pub(super) fn position(self, unread: &std::ops::Range<i64>) -> i64 {
        if self == Self::Oldest { unread.start } else { unread.end }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Query {
    /// Empty for all.
    pub(crate) partitions: Vec<i32>,
    pub(crate) order: Order,
    /// The oldest position, in either order.
    pub(crate) from: Option<Start>,
    /// The position after the newest one.
    pub(crate) to: Option<Start>,
    /// Its committed offsets take the place of `from`.
    pub(crate) group: Option<String>,
    /// Where an earlier read has got to.
    pub(crate) cursor: Option<Cursor>,
    /// Where that read was to stop.
    pub(crate) end: Option<Cursor>,
    pub(crate) filter: Option<Filter>,
    /// Whether keys and values are decoded with their schemas.
    pub(crate) decodes: [bool; 2],
    pub(crate) isolation: Isolation,
    /// Whether the cursor may pass records that were deleted or are corrupt, or lack a partition.
    /// Otherwise those are errors.
    pub(crate) may_skip: bool,
}

impl Query {
    /// The parameters that all reads have.
    pub(crate) const PARAMETERS: [&str; 7] =
        ["cursor", "group", "from", "partition", "where", "decode", "uncommitted"];

    pub(crate) fn parse(request: &Request) -> Result<Self> {
        let listed = request
            .all("partition")
            .flat_map(|it| it.split(','))
            .map(str::trim)
            .filter(|it| !it.is_empty());
        let partitions = listed
            .map(|it| it.parse().map_err(|_| Problem::invalid("partition: expected a number")));
        let resumed = request
            .header("last-event-id")
            .map(Cursor::parse)
            .transpose()
            .map_err(Problem::invalid)?;
        let (cursor, end) = request.parse_with("cursor", Cursor::parse_with_end)?.unzip();
        let filter = request.parse_with("where", Filter::parse)?;
        let query = Self {
            partitions: partitions.collect::<Result<_>>()?,
            order: request
                .choice("order", &[("oldest", Order::Oldest), ("newest", Order::Newest)])?
                .unwrap_or_default(),
            from: request.parse_with("from", parse_position)?,
            to: request.parse_with("to", parse_position)?,
            group: request.optional("group").map(str::to_owned),
            cursor: resumed.or(cursor),
            end: request.parse_with("end", Cursor::parse)?.or(end.flatten()),
            // A filter could not match the fields of an encoded record.
            decodes: [request.switch("decode")?.unwrap_or(filter.is_some()); 2],
            filter,
            isolation: if request.flag("uncommitted")? {
                Isolation::Uncommitted
            } else {
                Isolation::Committed
            },
            may_skip: false,
        };
        if query.group.is_some() && query.order == Order::Newest {
            return Err(Problem::invalid("a group reads the oldest records first"));
        }
        let mut resumed = query.cursor.iter().flat_map(|it| it.offsets.keys());
        if !query.partitions.is_empty()
            && let Some(other) = resumed.find(|it| !query.partitions.contains(it))
        {
            return Err(Problem::invalid(format_args!(
                "partition: the cursor also reads partition {other}"
            )));
        }
        Ok(query)
    }
}

fn parse_position(text: &str) -> std::result::Result<Start, records::Problem> {
    let time = position::parse_date_time(text.trim_start_matches('@'));
    time.map_or_else(|| position::parse(text), |ms| Ok(Start::Time(ms.max(0))))
}
