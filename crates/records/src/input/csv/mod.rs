//! CSV with a header row. Each row becomes a JSON object, whose members are strings unless the user names them.

mod dialect;
mod row;

use bytes::Bytes;

use self::dialect::Dialect;
use self::row::{Malformed, Row, Spaces};
use super::{Buffer, Format, InputError, Item, Result};
use crate::writer::Draft;
use crate::{Problem, invalid, json};

/// A row is parsed again from its start as more of it arrives. Above this size, that waits until it has doubled.
const LONG_ROW_BYTES: usize = 256 << 10;
const EXPORT_COLUMNS: [&str; 6] = ["partition", "offset", "time", "key", "value", "headers"];

/// What the user says about a CSV file. The rest is detected.
#[derive(Clone, Debug, Default)]
pub struct CsvOptions {
    /// The separator between cells.
    pub delimiter: Option<u8>,
    /// The line of the header. Earlier ones are skipped.
    pub header_line: Option<u64>,
    /// The names of the columns, if there is no header.
    pub columns: Vec<String>,
    /// The columns whose cells are JSON, such as numbers.
    pub typed_columns: Vec<String>,
    /// The column of the key.
    pub key_field: Option<String>,
}

struct Column {
    name: String,
    /// The name as a JSON string.
    quoted_name: String,
    is_typed: bool,
}

/// The columns of a file.
struct Table {
    delimiter: u8,
    spaces: Spaces,
    columns: Vec<Column>,
    key: Option<usize>,
}

pub(super) struct Csv {
    options: CsvOptions,
    table: Option<Table>,
    /// The size of the buffer at which the next row is parsed again.
    retry_bytes: usize,
    has_warned_of_total: bool,
}

impl Csv {
    pub(super) fn new(options: CsvOptions) -> Self {
        Self { options, table: None, retry_bytes: 0, has_warned_of_total: false }
    }
}

impl Format for Csv {
    fn next(&mut self, buffer: &mut Buffer) -> Result<Option<Item>> {
        if buffer.data.len() < self.retry_bytes && !buffer.is_complete {
            return Ok(None);
        }
        self.retry_bytes = 0;
        if self.table.is_none()
            && let Some(dialect) = dialect::detect(buffer, &self.options)?
        {
            self.table = Some(Table::new(dialect, &self.options)?);
        }
        while let Some(table) = &self.table {
            let row = row::parse(&buffer.data, table.delimiter, table.spaces, buffer.is_complete);
            let line = buffer.line;
            let error = |problem| InputError { line, problem };
            let Some(row) = row.map_err(Malformed::problem).map_err(error)? else { break };
            let length = row.length;
            let is_header = table.is_header(&row);
            let draft = (!row.is_blank() && !is_header).then(|| table.draft(&row));
            let draft = draft.transpose().map_err(error)?;
            let is_total = is_total(&row);
            if is_header {
                buffer.warn(line, "skipping a repeated header");
            } else if is_total && !std::mem::replace(&mut self.has_warned_of_total, true) {
                buffer.warn(line, "this looks like a row of totals, but is sent as a record");
            }
            buffer.advance(length);
            if let Some(draft) = draft {
                return Ok(Some(Item { line, draft }));
            }
        }
        if buffer.is_oversized() {
            return Err(buffer.oversized("a closing quote may be missing"));
        }
        if buffer.data.len() > LONG_ROW_BYTES {
            self.retry_bytes = (2 * buffer.data.len()).min(buffer.record_bytes_max);
        }
        Ok(None)
    }
}

/// Spreadsheets often end with such a row.
fn is_total(row: &Row<'_>) -> bool {
    let label = row.cells[0].trim_ascii();
    ["total", "grand total", "sum"].iter().any(|it| label.eq_ignore_ascii_case(it.as_bytes()))
}

impl Table {
    fn new(
        Dialect { delimiter, spaces, header_line, mut names }: Dialect,
        options: &CsvOptions,
    ) -> Result<Self> {
        let error = |cause: &str| InputError::new(header_line, cause);
        if names == EXPORT_COLUMNS && options.header_line.is_none() {
            return Err(error(
                "this is a CSV export of the console, which changes some cells for spreadsheets",
            )
            .with_hint("export as JSON, and load that with --json"));
        }
        // Data frames write their index as a first column without a name.
        if names.len() > 1 && names[0].is_empty() {
            "index".clone_into(&mut names[0]);
        }
        let mut seen = std::collections::BTreeSet::new();
        if let Some(name) = names.iter().find(|it| !it.is_empty() && !seen.insert(*it)) {
            return Err(error(&format!("two columns are named {name:?}")).with_hint("rename one"));
        }
        let find = |name: &String| {
            names.iter().position(|it| it == name).ok_or_else(|| {
                error(&format!("there is no column {name:?}"))
                    .with_hint(format!("the columns are {:.500}", names.join(", ")))
            })
        };
        let key = options.key_field.as_ref().map(find).transpose()?;
        options.typed_columns.iter().try_for_each(|name| find(name).map(drop))?;
        let column = |name: String| Column {
            quoted_name: serde_json::Value::from(name.as_str()).to_string(),
            is_typed: options.typed_columns.contains(&name),
            name,
        };
        Ok(Self { delimiter, spaces, key, columns: names.into_iter().map(column).collect() })
    }

    /// Concatenated files repeat their header.
    fn is_header(&self, row: &Row<'_>) -> bool {
        self.columns.len() > 1
            && row.cells.len() == self.columns.len()
            && row.cells.iter().zip(&self.columns).all(|(cell, it)| {
                str::from_utf8(cell).is_ok_and(|cell| dialect::name(cell) == it.name)
            })
    }

    fn draft(&self, row: &Row<'_>) -> std::result::Result<Draft, Problem> {
        const HEADER_HINT: &str = "if the header is on another line, set --header-line";
        let named = self.columns.iter().rposition(|it| !it.name.is_empty()).map_or(0, |at| at + 1);
        let filled = row.cells.iter().rposition(|it| !it.is_empty()).map_or(0, |at| at + 1);
        if row.cells.len() < named || filled > self.columns.len() {
            return Err(invalid(format_args!(
                "the row has {} cell(s), but the header has {named}",
                row.cells.len()
            ))
            .with_hint(format!(
                "a cell with {:?} in it needs quotes, and {HEADER_HINT}",
                char::from(self.delimiter)
            )));
        }
        let mut object = Vec::with_capacity(2 * row.length);
        for (index, (cell, column)) in row.cells.iter().zip(&self.columns).enumerate() {
            if column.name.is_empty() && cell.is_empty() {
                continue;
            } else if column.name.is_empty() {
                return Err(invalid(format_args!(
                    "column {} has no name in the header",
                    index + 1
                ))
                .with_hint(format!("name it, or {HEADER_HINT}")));
            }
            object.push(if object.is_empty() { b'{' } else { b',' });
            object.extend_from_slice(column.quoted_name.as_bytes());
            object.push(b':');
            column.write(row::text(cell).map_err(Malformed::problem)?, &mut object)?;
        }
        object.push(b'}');
        let key = self.key.map(|index| match row.cells[index].trim_ascii() {
            [] => {
                Err(invalid(format_args!("the key column {:?} is empty", self.columns[index].name)))
            }
            key => Ok(Bytes::copy_from_slice(key)),
        });
        Ok(Draft { key: key.transpose()?, value: Some(object.into()), ..Draft::default() })
    }
}

impl Column {
    fn write(&self, cell: &str, out: &mut Vec<u8>) -> std::result::Result<(), Problem> {
        if !self.is_typed {
            return serde_json::to_writer(out, cell).map_err(|error| invalid(error.to_string()));
        }
        let value = match cell.trim() {
            "" => "null",
            // Spreadsheets and data frames write these with capitals.
            "TRUE" | "True" => "true",
            "FALSE" | "False" => "false",
            value => value,
        };
        if json::is_deeper_than(value, json::DEPTH_MAX - 1)
            || json::validate(value.as_bytes()).is_err()
        {
            return Err(invalid(format_args!(
                "{value:.100} in column {:?} is not a number, true, false or other JSON",
                self.name
            ))
            .with_hint("write a number as in 1234.5"));
        }
        out.extend_from_slice(json::on_one_line(value).as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Layout, read};
    use super::*;

    fn options() -> CsvOptions {
        CsvOptions {
            key_field: Some("id".to_owned()),
            typed_columns: vec!["n".to_owned()],
            ..CsvOptions::default()
        }
    }

    #[test]
    fn spaces_are_padding_only_if_the_header_has_them() {
        assert_eq!(keyed("id, n, a\nx, 1, y").unwrap(), [r#"x={"id":"x","n":1,"a":"y"}"#]);
        assert_eq!(keyed("id, n, a\nx, 1, \" y\"").unwrap(), [r#"x={"id":"x","n":1,"a":" y"}"#]);
        assert_eq!(keyed("id,n,a\nx, 1, y").unwrap(), [r#"x={"id":"x","n":1,"a":" y"}"#]);
    }

    #[test]
    fn commas_in_the_cells_do_not_outvote_the_semicolons_of_the_header() {
        let records = keyed("id;n;a;b\r\nx;1;M, A;\"a, b\r\nc, d\r\ne, f\"\r\n").unwrap();
        assert_eq!(records, [r#"x={"id":"x","n":1,"a":"M, A","b":"a, b\r\nc, d\r\ne, f"}"#]);
    }

    fn keyed(input: &str) -> std::result::Result<Vec<String>, String> {
        read(&Layout::Csv(options()), input)
    }

    #[test]
    fn files_as_people_save_them_give_the_clean_result() {
        let clean = "id,note,n\n007,\"a,\"\"b\"\";\nc\",2\nx,,\n";
        let with =
            |delimiter: &str| clean.replace("a,", "a@").replace(',', delimiter).replace('@', ",");
        for input in [
            clean.to_owned(),
            clean.trim_end().to_owned(),
            with(";"),
            with("\t"),
            with("|"),
            clean.replace("n\n", "n\r\n").replace("2\n", "2\r\n"),
            clean.replace("n\n", "n\r").replace("2\n", "2\r").replace(",\n", ",\r"),
            format!("sep=;\n{}", with(";")),
            format!("Orders of May\n\n{clean}"),
            format!("Orders, May;;\n;;\n{};;\n", with(";")),
            clean.replace("2\n", "2\n\n,,\n  \n"),
            clean.replace("n\n", "n,\n").replace("2\n", "2,\n"),
            clean.replace("id,note,n", " id , \"note\",n"),
            clean.replace("2\n", "2\n\u{feff}id,note,n\n"),
        ] {
            let expected = [
                r#"007={"id":"007","note":"a,\"b\";\nc","n":2}"#,
                r#"x={"id":"x","note":"","n":null}"#,
            ];
            assert_eq!(keyed(&input).unwrap(), expected, "{input}");
        }
    }

    #[test]
    fn decimal_commas_do_not_make_the_comma_the_delimiter() {
        let rows = read(&Layout::Csv(CsvOptions::default()), "a;b\n1,5;2,5\n3,5;4,5\n").unwrap();
        assert_eq!(rows[1], r#"null={"a":"3,5","b":"4,5"}"#);
    }

    #[test]
    fn the_user_can_name_the_header_or_the_columns() {
        let expected = [r#"a={"id":"a","n":1}"#];
        let with_title = Layout::Csv(CsvOptions { header_line: Some(2), ..options() });
        assert_eq!(read(&with_title, "\"Exported,today\nid,n\na,1\n").unwrap(), expected);
        let headless =
            Layout::Csv(CsvOptions { columns: vec!["id".to_owned(), "n".to_owned()], ..options() });
        assert_eq!(read(&headless, "a;1\n").unwrap(), expected);
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        for (input, line, cause) in [
            ("id,n\n\"a\nb\",1\nc\n", 4, "has 1 cell(s), but the header has 2"),
            ("id,n\na,1,2\n", 2, "has 3 cell(s)"),
            ("id,n\n\"a,1\nb,2\n", 2, "no closing quote"),
            ("id,n\n\"a\"b,1\n", 2, "follows a closing quote"),
            ("id;n\na;1,5\n", 2, "not a number"),
            ("id,n\n,1\n", 2, "is empty"),
            ("id,n,\na,1,x\n", 2, "column 3 has no name"),
            ("ID,n\na,1\n", 1, "the columns are ID, n"),
            ("id,id,n\n", 1, "two columns"),
            ("a,1\nb,2\n", 1, "--columns"),
            ("id,n;x\na,1;2\n", 1, "--csv-delimiter"),
            ("i\0d\0,\0n\0\n\0", 1, "UTF-8"),
            ("partition,offset,time,key,value,headers\n", 1, "export as JSON"),
        ] {
            let error = keyed(input).unwrap_err();
            assert!(
                error.starts_with(&format!("line {line}: ")) && error.contains(cause),
                "{input}: {error}"
            );
        }
    }
}
