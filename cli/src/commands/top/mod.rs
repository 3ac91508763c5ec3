//! `klamm top`: a live view of brokers, topics and groups. It is based on what any Kafka broker
//! reports: offsets, log sizes and committed offsets.
//!
//! [`facts::load`] takes the samples and `sortable_table.rs` turns them into tables.
//! `view_state.rs` applies the input from `keyboard.rs` and lays out the [`Screen`].

use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use client::{Admin, Error};
use diagnostics::facts::{self, Facts, rows, status};
use serde_json::json;

use crate::failure::Failure;
use crate::options;
use crate::output::{self, Format};
use crate::screen::Screen;
use crate::session::{self, Session};
use keyboard::Keyboard;
use view_state::{View, ViewState};

mod keyboard;
mod sortable_table;
mod view_state;

/// How often the keyboard is read and the screen is redrawn.
const DRAW_INTERVAL: Duration = Duration::from_millis(100);
/// Sampling a large cluster is slow, so the pause between samples is at least this many times their
/// duration.
const IDLE_FACTOR: u32 = 4;
/// The window over which rates are averaged. Most consumers commit every five seconds and would
/// appear stalled in between.
const RATE_WINDOW: Duration = Duration::from_secs(10);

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
    #[command(flatten)]
    output: Format,
}

/// Shows the live view, or prints it once.
pub(crate) async fn run(args: &TopArgs, session: &Session) -> Result<(), Failure> {
    let sampler = Sampler::new(session.observer()?);
    if args.once || args.output == Format::Json || !Screen::is_terminal() {
        sampler.sample().await?;
        sampler.clock().sleep(args.every).await;
        sampler.sample().await?;
        return print_once(&sampler.latest(), args.output);
    }
    sampler.sample().await?;
    tokio::select! {
        biased;
        stopped = session::shutdown_signal() => stopped,
        result = run_interactive(&sampler, args.view) => result,
        () = sampler.run(args.every) => Ok(()),
    }
}

/// Samples the cluster repeatedly.
struct Sampler {
    admin: Admin,
    /// The samples within the rate window, newest last.
    samples: RefCell<VecDeque<Facts>>,
    /// The error of the last attempt, if it failed.
    failure: RefCell<Option<String>>,
    /// Whether the brokers serve Klamm's private requests.
    is_klamm: Cell<bool>,
}

impl Sampler {
    fn new(admin: Admin) -> Self {
        let (samples, failure) = (RefCell::default(), RefCell::default());
        Self { admin, samples, failure, is_klamm: Cell::new(true) }
    }

    fn latest(&self) -> Ref<'_, Facts> {
        Ref::map(self.samples.borrow(), |samples| {
            samples.back().expect("a sample is taken before anything is shown")
        })
    }

    fn clock(&self) -> &dyn world::Clock {
        &*self.admin.cluster().world().clock
    }

    /// Takes a sample and compares it with the oldest one in the rate window.
    async fn sample(&self) -> Result<(), Error> {
        let mut facts = facts::load(&self.admin, facts::ALL_GROUPS).await?;
        if self.is_klamm.get() {
            match status::add_brokers(&self.admin, &mut facts).await {
                Ok(()) => status::add_time_lags(&self.admin, &mut facts).await,
                // Stop sending private requests: each one would close the connection.
                Err(Error::Disconnected { is_private: true, .. }) => self.is_klamm.set(false),
                Err(error) => facts.record_unknown("which brokers are down", &error),
            }
        }
        let mut samples = self.samples.borrow_mut();
        while samples
            .get(1)
            .is_some_and(|next| next.collected_tick + RATE_WINDOW <= facts.collected_tick)
        {
            samples.pop_front();
        }
        if let Some(before) = samples.front() {
            facts.compare(before);
        }
        samples.push_back(facts);
        Ok(())
    }

    /// Takes samples forever.
    async fn run(&self, every: Duration) {
        let mut elapsed = Duration::ZERO;
        loop {
            self.clock().sleep(every.max(elapsed * IDLE_FACTOR)).await;
            let started = self.clock().tick();
            let failure = self.sample().await.err().map(|error| error.to_string());
            self.failure.replace(failure);
            elapsed = self.clock().tick().saturating_sub(started);
        }
    }
}

/// Redraws the screen and handles keys until the user quits.
async fn run_interactive(sampler: &Sampler, view: View) -> Result<(), Failure> {
    let to_failure = |error| {
        Failure::new(format!("cannot read the keyboard: {error}"))
            .hint("use --once for non-interactive output")
    };
    let keyboard = Keyboard::enter_raw_mode().map_err(to_failure)?;
    let (mut screen, mut state) = (Screen::default(), ViewState::new(view));
    loop {
        while let Some(key) = keyboard.poll_key().map_err(to_failure)? {
            if !state.handle_key(key, &sampler.latest()) {
                return Ok(());
            }
        }
        let failure = sampler.failure.borrow().clone();
        let lines = state.lines(&sampler.latest(), failure.as_deref(), Screen::size());
        screen.draw(&lines, "make the window larger")?;
        sampler.clock().sleep(DRAW_INTERVAL).await;
    }
}

/// Prints all views once.
fn print_once(facts: &Facts, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return output::json(&json!({
            "clusterId": facts.cluster_id,
            "brokers": rows::brokers(facts),
            "topics": rows::topics(facts),
            "groups": rows::groups(facts),
            "unknown": facts.unknown,
        }));
    }
    output::line(view_state::summary_line(facts))?;
    for view in [View::Brokers, View::Topics, View::Groups] {
        let table = view.table(facts);
        if table.len() > 0 {
            output::line("")?;
            table.slice(0, table.len()).0.print()?;
        }
    }
    facts.unknown.iter().for_each(|it| output::note(format_args!("could not check {it}")));
    Ok(())
}
