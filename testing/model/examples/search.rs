//! `cargo run -p model --example search`: checks the named scenarios or, by default, all deep ones,
//! which take minutes each.

#![allow(clippy::print_stdout, reason = "this is a command-line program")]

use model::{DEEP_SCENARIOS, SCENARIOS, search};

fn main() {
    let names: Vec<String> = std::env::args().skip(1).collect();
    let all_scenarios = || SCENARIOS.iter().chain(DEEP_SCENARIOS);
    for name in &names {
        assert!(
            all_scenarios().any(|it| it.name == name),
            "{name}: not in testing/model/src/scenario.rs"
        );
    }
    let all_deep = DEEP_SCENARIOS.iter().filter(|_| names.is_empty());
    let selected = all_scenarios().filter(|it| names.iter().any(|name| name == it.name));
    for scenario in all_deep.chain(selected) {
        match search(scenario) {
            Ok(stats) => println!("{}: {stats:?}", scenario.name),
            Err(violation) => panic!("{}: {violation:#?}", scenario.name),
        }
    }
}
