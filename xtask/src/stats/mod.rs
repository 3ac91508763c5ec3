//! `cargo xtask stats`: prints how the code and its interfaces have grown, with one column per commit.
//!
//! The counts come from the text of the files, so that they need no build, and are approximate.

mod code;
mod interfaces;

use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

/// Print the size of the code, its largest types and its interfaces at each commit.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The commits to compare.
    #[arg(value_name = "COMMIT", default_value = "HEAD")]
    commits: Vec<String>,
    /// Count only the code in this folder, such as broker/tier/src, and no interfaces.
    #[arg(long, value_name = "DIR")]
    under: Option<String>,
}

/// A text file of a commit.
struct File {
    path: String,
    text: String,
}

/// A row's label, and its value for one commit.
type Row = (String, String);

fn row(label: &str, value: impl std::fmt::Display) -> Row {
    (label.to_owned(), value.to_string())
}

pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    let mut columns = Vec::new();
    for commit in &args.commits {
        let files = read_commit(root, commit, args.under.as_deref())?;
        let mut rows = code::rows(&files);
        if args.under.is_none() {
            rows.extend(interfaces::rows(&files));
        }
        columns.push(rows);
    }
    print!("{}", table(&args.commits, &columns));
    Ok(())
}

/// Formats a Markdown table. All columns have the same rows.
fn table(commits: &[String], columns: &[Vec<Row>]) -> String {
    let mut lines = vec![std::iter::once("").chain(commits.iter().map(String::as_str)).collect()];
    lines.push(vec!["---"; commits.len() + 1]);
    for (index, (label, _)) in columns[0].iter().enumerate() {
        let values = columns.iter().map(|rows| rows[index].1.as_str());
        lines.push(std::iter::once(label.as_str()).chain(values).collect());
    }
    let width = |column: usize| lines.iter().map(|line| line[column].len()).max().unwrap_or(0);
    let format_line = |line: &Vec<&str>| {
        let cells = line.iter().enumerate();
        let cells = cells.map(|(column, cell)| format!("| {cell:0$} ", width(column)));
        cells.collect::<String>() + "|\n"
    };
    lines.iter().map(format_line).collect()
}

fn read_commit(root: &Path, commit: &str, dir: Option<&str>) -> Result<Vec<File>> {
    let listed = Command::new("git")
        .args(["ls-tree", "-r", "--format=%(objectname) %(path)", "--end-of-options", commit])
        .args(dir)
        .current_dir(root)
        .output()
        .context("cannot run git")?;
    ensure!(listed.status.success(), "git knows no commit {commit}");
    let listed = String::from_utf8(listed.stdout)?;
    let is_counted =
        |path: &str| [".rs", ".md", ".yaml", ".json"].iter().any(|it| path.ends_with(it));
    let entries = listed.lines().filter_map(|line| line.split_once(' '));
    let entries: Vec<_> = entries.filter(|(_, path)| is_counted(path)).collect();
    ensure!(!entries.is_empty(), "{commit} has no code under {}", dir.unwrap_or("."));

    let mut git = Command::new("git")
        .args(["cat-file", "--batch=%(objectsize)"])
        .current_dir(root)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut requests = git.stdin.take().expect("it is piped");
    let mut responses = BufReader::new(git.stdout.take().expect("it is piped"));
    let mut files = Vec::new();
    for (object, path) in entries {
        writeln!(requests, "{object}")?;
        let mut size = String::new();
        responses.read_line(&mut size)?;
        // A line break follows the content.
        let mut content = vec![0; size.trim().parse::<usize>().context(path.to_owned())? + 1];
        responses.read_exact(&mut content)?;
        content.pop();
        files.push(File { path: path.to_owned(), text: String::from_utf8_lossy(&content).into() });
    }
    drop(requests);
    git.wait()?;
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_commit_is_a_column() {
        let columns = [vec![row("Flags", 9)], vec![row("Flags", 1234)]];
        let expected = "|       | a   | b    |\n| ---   | --- | ---  |\n| Flags | 9   | 1234 |\n";
        assert_eq!(table(&["a".into(), "b".into()], &columns), expected);
    }
}
