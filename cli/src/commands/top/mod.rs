//! `klamm top`: what brokers, topics and groups do, live, from what every Kafka tells: how offsets grow, how large logs
//! are, what groups have committed.
//!
//! ```text
//! facts::load ── Facts ─▶ sheet.rs (tables) ─▶ desk.rs (what a person has chosen) ─▶ screen::Screen
//!                                                 ▲ keys.rs
//! ```

use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use client::{Admin, Error};
use diagnostics::facts::{self, Facts, rows, standing};
use serde_json::json;

use crate::failure::Failure;
use crate::options::{self, Connect};
use crate::output::{self, Format, FormatParser};
use crate::screen::Screen;
use crate::session;
use desk::{Desk, View};
use keys::Keys;

mod desk;
mod keys;
mod sheet;

/// How often keys are read and the screen is drawn.
const DRAW_EVERY: Duration = Duration::from_millis(100);
/// A look at a large cluster takes long: at least so many times that are left between two.
const REST: u32 = 4;
/// Rates are over so long, if it was looked for so long: most consumers commit every five seconds, and would seem to
/// stand still in between.
const RATES_OVER: Duration = Duration::from_secs(10);

/// Show live activity of brokers, topics and groups.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "IN/S is records produced per second and OUT/S is records committed by groups \
                  per second, averaged over ten seconds, or over --every with --once. REPL counts replicas. \
                  SYNC is the \
                  percentage of replicas in sync. SLOWEST is the partition with the most lag, and \
                  its consumer. * marks the active controller. Without a terminal, or with -o \
                  json, the output is printed once."
)]
pub(crate) struct TopArgs {
    /// Initial view
    #[arg(default_value = "brokers")]
    view: View,
    /// Print all views once and exit
    #[arg(long)]
    once: bool,
    /// Refresh interval
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = options::duration)]
    every: Duration,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    connect: Connect,
}

/// Shows it.
pub(crate) fn run(args: &TopArgs) -> Result<(), Failure> {
    session::run(async {
        let looks = Looks::new(session::observer(&args.connect)?);
        if args.once || args.output == Format::Json || !Screen::is_there() {
            looks.take().await?;
            looks.clock().sleep(args.every).await;
            looks.take().await?;
            return write(&looks.latest(), args.output);
        }
        looks.take().await?;
        tokio::select! {
            biased;
            stopped = session::stop_asked() => stopped,
            ended = show(&looks, args.view) => ended,
            () = looks.go_on(args.every) => Ok(()),
        }
    })
}

/// One look after the other.
struct Looks {
    admin: Admin,
    /// What was seen, the newest last, as far back as rates go.
    seen: RefCell<VecDeque<Facts>>,
    /// Why there is none newer.
    failure: RefCell<Option<String>>,
    /// Whether somebody answers what only a Klamm is asked.
    is_klamm: Cell<bool>,
}

impl Looks {
    fn new(admin: Admin) -> Self {
        let (seen, failure) = (RefCell::default(), RefCell::default());
        Self { admin, seen, failure, is_klamm: Cell::new(true) }
    }

    fn latest(&self) -> Ref<'_, Facts> {
        Ref::map(self.seen.borrow(), |seen| seen.back().expect("nothing is shown before a look"))
    }

    fn clock(&self) -> &dyn world::Clock {
        &*self.admin.cluster().world().clock
    }

    /// Looks, and compares with a look before.
    async fn take(&self) -> Result<(), Error> {
        let mut facts = facts::load(&self.admin, usize::MAX).await?;
        if self.is_klamm.get() {
            match standing::add_brokers(&self.admin, &mut facts).await {
                Ok(()) => standing::add_delays(&self.admin, &mut facts).await,
                // It would end the connection each time.
                Err(Error::Disconnected { is_private: true, .. }) => self.is_klamm.set(false),
                Err(error) => facts.lack("which brokers are down", &error),
            }
        }
        let mut seen = self.seen.borrow_mut();
        while seen.get(1).is_some_and(|next| next.taken + RATES_OVER <= facts.taken) {
            seen.pop_front();
        }
        if let Some(before) = seen.front() {
            facts.compare(before);
        }
        seen.push_back(facts);
        Ok(())
    }

    /// Looks for ever.
    async fn go_on(&self, every: Duration) {
        let mut took = Duration::ZERO;
        loop {
            self.clock().sleep(every.max(took * REST)).await;
            let begun = self.clock().tick();
            let failure = self.take().await.err().map(|error| error.to_string());
            self.failure.replace(failure);
            took = self.clock().tick().saturating_sub(begun);
        }
    }
}

/// Draws, and does what keys say, until one says to end.
async fn show(looks: &Looks, view: View) -> Result<(), Failure> {
    let cannot = |error| {
        Failure::new(format!("cannot read the keyboard: {error}"))
            .hint("use --once for non-interactive output")
    };
    let keys = Keys::take().map_err(cannot)?;
    let (mut screen, mut desk) = (Screen::default(), Desk::new(view));
    loop {
        while let Some(key) = keys.pressed().map_err(cannot)? {
            if !desk.press(key, &looks.latest()) {
                return Ok(());
            }
        }
        let failure = looks.failure.borrow().clone();
        let lines = desk.lines(&looks.latest(), failure.as_deref(), Screen::size());
        screen.draw(&lines, "make the window larger")?;
        looks.clock().sleep(DRAW_EVERY).await;
    }
}

/// Writes all of it.
fn write(facts: &Facts, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return output::json(&json!({
            "clusterId": facts.cluster_id,
            "brokers": rows::brokers(facts),
            "topics": rows::topics(facts),
            "groups": rows::groups(facts),
            "unknown": facts.unknown,
        }));
    }
    output::line(desk::head(facts))?;
    for view in [View::Brokers, View::Topics, View::Groups] {
        let sheet = view.sheet(facts);
        if sheet.len() > 0 {
            output::line("")?;
            sheet.part(0, sheet.len()).0.print()?;
        }
    }
    facts.unknown.iter().for_each(|it| output::note(format_args!("could not check {it}")));
    Ok(())
}
