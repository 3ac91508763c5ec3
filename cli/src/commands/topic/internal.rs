//! Confirmation before a command removes records from one of Kafka's internal topics.

use crate::failure::Failure;
use crate::output;

#[derive(Debug, clap::Args)]
pub(super) struct Confirmation {
    /// Do not ask for confirmation for an internal topic such as __consumer_offsets
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// For an internal topic, asks on a terminal and warns in a script. `action` is a phrase such as "deleting it".
    pub(super) fn check(&self, topic: &str, action: &str) -> Result<(), Failure> {
        let content = match topic {
            _ if self.yes => return Ok(()),
            "__consumer_offsets" => "all consumer groups and their committed offsets",
            "__schema_registry" => "all schemas",
            "__transaction_state" => "the state of all transactions",
            "__share_group_state" => "the state of all share groups",
            _ => return Ok(()),
        };
        output::warning(format_args!(
            "{topic} is an internal topic; {action} can destroy {content}"
        ));
        match output::prompt("Type the topic name to continue: ")? {
            Some(answer) if answer != topic => Err(Failure::new("cancelled; nothing was changed")),
            _ => Ok(()),
        }
    }
}
