//! The parts that pages are made of.

use diagnostics::names::visible;
use maud::{Html, ToHtml, html};

use super::Outcome;
use crate::context::Context;
use crate::http::{local, url};
use crate::problem::Problem;

const ROWS_PER_PAGE: usize = 100;
/// See [`pin`].
pub(super) const PINNED: &str = "pinned";
/// Stands for a value that is not known.
pub(super) const UNKNOWN: &str = "–";

/// Formats a count with separators: `1,234,567`.
pub(super) fn count(value: i64) -> String {
    let digits = value.unsigned_abs().to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    format!("{}{}", if value < 0 { "-" } else { "" }, groups.join(","))
}

pub(super) fn count_or_unknown(value: Option<i64>) -> String {
    value.map_or(UNKNOWN.to_owned(), count)
}

pub(super) fn size(value: usize) -> String {
    count(i64::try_from(value).unwrap_or(i64::MAX))
}

/// Formats a size on disk. Without Describe on the cluster, the brokers report none.
pub(super) fn stored(facts: &diagnostics::facts::Facts, bytes: i64) -> String {
    let may_be_offline = bytes == 0 && facts.partitions().any(|(.., it)| it.end.is_none());
    let is_known = !may_be_offline && facts.brokers.values().all(|it| it.storage.is_some());
    if is_known { diagnostics::text::bytes(bytes) } else { UNKNOWN.to_owned() }
}

pub(super) fn rate(per_second: Option<f64>) -> String {
    match per_second {
        None => UNKNOWN.to_owned(),
        Some(it) if it > 0.0 && it < 10.0 => format!("{it:.1}/s"),
        Some(it) => format!("{}/s", count(it.round() as i64)),
    }
}

pub(super) fn age(ms: Option<i64>) -> String {
    ms.map_or(UNKNOWN.to_owned(), diagnostics::text::age)
}

/// A timestamp, which the browser shows in its own time zone.
pub(super) fn time(ms: i64) -> Html {
    match jiff::Timestamp::from_millisecond(ms) {
        Ok(timestamp) if ms >= 0 => html! { time datetime=(timestamp) { (utc(ms)) "Z" } },
        _ => html! { "none" },
    }
}

pub(super) fn utc(ms: i64) -> String {
    match jiff::Timestamp::from_millisecond(ms) {
        Ok(time) if ms >= 0 => time.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string(),
        _ => ms.to_string(),
    }
}

/// Shortens text to `length` characters.
pub(super) fn shorten(text: &str, length: usize) -> String {
    text.char_indices().nth(length).map_or(text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// `tone` is `good`, `warn`, `bad`, `info` or `plain`.
pub(super) fn badge(tone: &str, text: &str) -> Html {
    html! { span class={ "badge " (tone) } { (text) } }
}

pub(super) fn topic_link(name: &str) -> Html {
    html! { a.name href=(url("/ui/topic", &[("name", name)])) { (name) } }
}

pub(super) fn group_link(id: &str) -> Html {
    html! { a.name href=(url("/ui/group", &[("id", id)])) { @if id.is_empty() { em { "empty id" } } (shorten(&visible(id), 200)) } }
}

pub(crate) fn problem(problem: &Problem) -> Html {
    html! {
        div.notice.bad role="alert" {
            p.sentence { (problem.message) }
            @if let Some(hint) = &problem.hint { p.sentence { (with_code(hint)) } }
        }
    }
}

/// Shows the parts between backticks as code.
pub(super) fn with_code(text: &str) -> Html {
    html! { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}

pub(super) fn empty(title: &str, advice: &str) -> Html {
    html! { div.empty { strong { (title) } p { (with_code(advice)) } } }
}

pub(super) fn stat(label: &str, value: impl ToHtml) -> Html {
    html! { div.stat { dt { (label) } dd { (value) } } }
}

pub(super) fn card(title: &str, content: &Html) -> Html {
    html! { section.card { h2 { (title) } (content) } }
}

/// A heading that starts with `#` belongs to a column of numbers.
pub(super) fn table(headings: &[&str], rows: &Html) -> Html {
    html! {
        div.table {
            table {
                thead { tr { @for heading in headings {
                    th.number[heading.starts_with('#')] scope="col" {
                        @if heading.is_empty() { span.unseen { "Actions" } } (heading.trim_start_matches('#'))
                    }
                } } }
                tbody { (rows) }
            }
        }
    }
}

/// A column of a list. One with a key has numbers, and sorts the list with the highest first.
pub(super) type Column<'a, T> = (&'a str, Option<&'a dyn Fn(&T) -> Option<i64>>);

/// Sorts `items` as the request asks, and shows a page of them. The first column restores their order.
pub(super) fn sorted_table<T>(
    ctx: &Context,
    columns: &[Column<'_, T>],
    items: &mut [T],
    cells: impl Fn(&T) -> Html,
) -> Html {
    let chosen = ctx.request.text("sort");
    if let Some((_, Some(key))) = columns.iter().find(|(heading, _)| *heading == chosen) {
        items.sort_by_cached_key(|it| std::cmp::Reverse(key(it)));
    }
    let (shown, links) = paginate(ctx, items);
    html! {
        div.table { table {
            thead { tr { @for (index, (heading, key)) in columns.iter().enumerate() {
                th.number[key.is_some()] scope="col" aria-sort=[(key.is_some() && *heading == chosen).then_some("descending")] {
                    @if key.is_some() || index == 0 {
                        a href=(ctx.request.url_with(&[("sort", heading), ("page", "")])) title="Sort by this column" { (heading) }
                    } @else { (heading) }
                }
            } } }
            tbody { @for item in shown { tr { (cells(item)) } } }
        } }
        (links)
    }
}

/// Says so if the sample lacks groups, so that lags can be too low.
pub(super) fn missing_groups(facts: &diagnostics::facts::Facts) -> Html {
    html! { @if facts.lacks_groups { p.notice.warn { "Some groups could not be read, so their lag is left out." } } }
}

/// Copies the text of the element after its parent.
pub(super) fn copy_button(what: &str) -> Html {
    html! { button.small type="button" data-copies aria-label={ "Copy " (what) } { "Copy" } }
}

/// The field that narrows a list while the user types.
pub(super) fn search(ctx: &Context, label: &str) -> Html {
    html! {
        form.search role="search" data-search {
            input type="search" name="q" value=(ctx.request.text("q")) placeholder=(label) aria-label=(label);
        }
    }
}

pub(super) fn is_searched(ctx: &Context, text: &str) -> bool {
    let wanted = ctx.request.text("q").trim();
    wanted.is_empty() || text.to_lowercase().contains(&wanted.to_lowercase())
}

/// Returns the requested page of `items`, and the links to the others.
pub(super) fn paginate<'a, T>(ctx: &Context, items: &'a [T]) -> (&'a [T], Html) {
    let pages = items.len().div_ceil(ROWS_PER_PAGE).max(1);
    let page = ctx.request.text("page").parse().unwrap_or(1).clamp(1, pages);
    let link = |page: usize| ctx.request.url_with(&[("page", &page.to_string())]);
    let (start, end) = ((page - 1) * ROWS_PER_PAGE, items.len().min(page * ROWS_PER_PAGE));
    let links = html! {
        @if pages > 1 {
            nav.pages aria-label="Parts of the list" {
                span.muted { (size(start + 1)) " to " (size(end)) " of " (size(items.len())) }
                @if page > 1 { a.button.small href=(link(page - 1)) { "Previous" } }
                @if page < pages { a.button.small href=(link(page + 1)) { "Next" } }
            }
        }
    };
    (&items[start..end], links)
}

pub(super) fn hidden(fields: &[(&str, &str)]) -> Html {
    html! { @for (name, value) in fields { input type="hidden" name=(name) value=(value); } }
}

pub(super) fn select(label: &str, name: &str, options: &[&str], selected: &str) -> Html {
    html! {
        label { (label) select name=(name) { @for option in options { option value=(option) selected[*option == selected] { (option) } } } }
    }
}

/// A button that opens a form in a dialog. A read-only console has neither.
pub(super) fn form_button(
    ctx: &Context,
    label: &str,
    action: &str,
    submit: &str,
    fields: &Html,
) -> Html {
    let id = action.replace('/', "-");
    html! {
        @if !ctx.console.options.is_read_only {
            button type="button" data-opens=(id) { (label) }
            dialog id=(id) aria-label=(label) {
                form.stack method="post" action={ (local("/ui/")) (action) } data-action {
                    h2 { (label) }
                    (fields)
                    (form_end(&html! { button.primary { (submit) } }))
                }
            }
        }
    }
}

fn form_end(submit: &Html) -> Html {
    html! { div data-result {} div.actions { button type="button" data-closes { "Cancel" } (submit) } }
}

/// A button that posts an action with fixed fields.
pub(super) fn action_button(
    ctx: &Context,
    label: &str,
    class: &str,
    action: &str,
    fields: &[(&str, &str)],
) -> Html {
    html! {
        @if !ctx.console.options.is_read_only {
            form method="post" action={ (local("/ui/")) (action) } data-action { (hidden(fields)) button class=(class) { (label) } }
        }
    }
}

pub(super) fn is_confirmed(ctx: &Context) -> bool {
    matches!(ctx.request.flag("confirmed"), Ok(true))
}

/// Returns the field by which a question identifies what it is about, since names are reused. Fails
/// if the request has that field from another `state`.
pub(super) fn pin<'a>(
    ctx: &Context,
    what: &str,
    state: &'a str,
) -> Result<(&'static str, &'a str), Problem> {
    match ctx.request.optional(PINNED) {
        Some(seen) if seen != state => Err(Problem::new(
            hyper::StatusCode::CONFLICT,
            format_args!("{what} has changed in the meantime"),
        )
        .hint("reload the page")),
        _ => Ok((PINNED, state)),
    }
}

/// A field that keeps the browser from submitting a question until the user has typed a topic's name.
pub(super) fn retype(topic: &str) -> Html {
    html! { label { "Type the topic's name to confirm" input name="typed" required pattern=(topic.replace('.', "\\.")) title=(topic) autocomplete="off"; } }
}

/// Asks before a destructive action. The answer repeats the request with `extra` and `confirmed`.
pub(super) fn ask(
    ctx: &Context,
    title: &str,
    consequence: &Html,
    button: &str,
    extra: &[(&str, &str)],
) -> Outcome {
    let fields: Vec<_> =
        extra.iter().copied().chain([("confirmed", "true")]).chain(ctx.request.fields()).collect();
    dialog(
        ctx,
        title,
        &html! { (consequence) (hidden(&fields)) },
        &html! { button.danger { (button) } },
    )
}

/// Opens a form that is posted to the same action.
pub(super) fn dialog(ctx: &Context, title: &str, fields: &Html, submit: &Html) -> Outcome {
    Outcome::Ask(html! {
        form.stack method="post" action=(local(&ctx.request.path)) data-action { h2 { (title) } (fields) (form_end(submit)) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_exact_and_text_is_cut_between_characters() {
        assert_eq!(
            [0, 999, -1000, i64::MAX].map(count),
            ["0", "999", "-1,000", "9,223,372,036,854,775,807"]
        );
        assert_eq!([shorten("größer", 3), shorten("grö", 3)], ["grö…", "grö"]);
        assert_eq!([utc(86_400_001), utc(-1)], ["1970-01-02 00:00:00.001", "-1"]);
    }
}
