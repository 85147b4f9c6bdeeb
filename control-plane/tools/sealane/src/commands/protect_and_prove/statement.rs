//! `sealane statement`, which shows the signed accounts of a day.
pub(crate) mod verify;

use crate::{
    Connection, Output,
    connect::call_error,
    output::{date, now_ms, print, table},
};
use anyhow::Context;
use clap::{Args, Subcommand};
use sealane_admin_client::statement::{fetch, holder_name};
use sealane_evidence::daily_accounts::{Day, DayError, Statement};
use sealane_wire::{AccountHolder, v1::BookAccount};
use serde_json::{Value, json};
use std::{fs::File, io::Write as _, path::PathBuf};

/// The exit code for an account that does not balance, with and without `verify`.
pub(crate) const EXIT_UNBALANCED: u8 = 3;

/// The verdict that an account does not balance.
#[derive(Debug)]
pub(crate) struct Unbalanced;

impl std::fmt::Display for Unbalanced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an account does not balance, which is a fault of Sealane: please report it")
    }
}

impl std::error::Error for Unbalanced {}

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct StatementArgs {
    #[command(subcommand)]
    pub(crate) command: Option<StatementCommand>,
    /// The day in UTC: a date such as 2026-03-31, today or yesterday.
    #[arg(long, default_value = "yesterday", value_parser = parse_day)]
    day: Day,
    /// Include only this submitter. Can be repeated.
    #[arg(long, value_name = "NAME")]
    submitter: Vec<String>,
    /// Also write the signed text to this file. An existing file is not overwritten.
    #[arg(long, alias = "to", value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum StatementCommand {
    /// Verify a statement: the file of --out, or the JSON output. Works offline.
    ///
    /// Exit status: 0 if it is as the server signed it, and balances; 1 if it was changed; 2 if its
    /// key is not in KEYS; 3 if an account does not balance; 64 if the command line is wrong, or a
    /// file cannot be read or is not a statement.
    ///
    /// Example: sealane statement verify statement.txt --keys KEYS
    Verify(verify::VerifyArgs),
}

fn parse_day(text: &str) -> Result<Day, DayError> {
    let today = Day::of(now_ms());
    match text.trim().to_ascii_lowercase().as_str() {
        "today" => Ok(today),
        "yesterday" => Ok(Day(today.0.saturating_sub(1))),
        _ => text.parse(),
    }
}

/// Prints the statement of a day. Fails afterwards if an account does not balance.
pub(crate) async fn run(args: &StatementArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let nodes = connection.entries()?;
    let signed = fetch(&nodes, args.day, &args.submitter).await;
    let signed = signed.map_err(call_error)?;
    if let Some(to) = &args.out {
        let file = File::options().write(true).create_new(true).open(to);
        let written = file.and_then(|mut file| file.write_all(signed.note.as_bytes()));
        written.with_context(|| format!("--out {}", to.display()))?;
    }
    let statement = &signed.statement;
    let value = to_json(statement, &signed.note);
    print(output, &value, || describe(statement));
    if statement.is_balanced() { Ok(()) } else { Err(Unbalanced.into()) }
}

fn state_name(statement: &Statement) -> &'static str {
    if statement.is_closed { "closed" } else { "open" }
}

fn account_json((holder, a): (&AccountHolder, &BookAccount)) -> Value {
    let kind = match holder {
        AccountHolder::Submitter(_) => "submitter",
        AccountHolder::Unauthenticated => "unauthenticated",
        AccountHolder::Cluster => "cluster",
    };
    json!({
        "kind": kind, "submitter": holder.submitter(),
        "waitingBefore": a.waiting_before, "accepted": a.accepted, "restored": a.restored,
        "delivered": a.delivered, "bounced": a.bounced, "deleted": a.deleted,
        "withdrawn": a.withdrawn, "waitingAfter": a.waiting_after, "balanced": a.is_balanced(),
    })
}

/// Returns the JSON of the time between a backup and its restore.
pub(crate) fn period_json(period: sealane_wire::v1::UnknownPeriod) -> Value {
    json!({ "from": date(period.from_ms), "until": date(period.until_ms) })
}

fn to_json(statement: &Statement, note: &str) -> Value {
    let accounts: Vec<Value> = statement.accounts.iter().map(account_json).collect();
    let mut value = json!({
        "server": statement.server, "clusterId": statement.cluster_id,
        "day": statement.day.to_string(), "state": state_name(statement),
        "issued": date(statement.issued_ms), "countedFrom": statement.counted_from_ms.map(date),
        "only": statement.only, "balanced": statement.is_balanced(), "accounts": accounts,
        "signed": note,
    });
    // `verify` compares saved JSON with this, so a statement without the line must not gain the field.
    if !statement.unknown.is_empty() {
        value["unknown"] = statement.unknown.iter().copied().map(period_json).collect();
    }
    value
}

/// Formats a count, and the `part` of it that has this name unless that is 0.
fn with_part(count: u64, part: u64, name: &str) -> String {
    match part {
        0 => count.to_string(),
        part => format!("{count} ({part} {name})"),
    }
}

fn describe(statement: &Statement) -> String {
    let mut accounts = table(&[
        "SUBMITTER",
        "WAITING BEFORE",
        "ACCEPTED",
        "DELIVERED",
        "BOUNCED",
        "DELETED",
        "WAITING AFTER",
        "BALANCED",
    ]);
    for (holder, a) in &statement.accounts {
        accounts.add_row([
            holder_name(holder).to_owned(),
            a.waiting_before.to_string(),
            with_part(a.accepted, a.restored, "restored"),
            a.delivered.to_string(),
            a.bounced.to_string(),
            with_part(a.deleted, a.withdrawn, "withdrawn"),
            a.waiting_after.to_string(),
            if a.is_balanced() { "yes" } else { "NO" }.to_owned(),
        ]);
    }
    let server = &statement.server;
    let day = statement.day;
    let state = state_name(statement);
    let mut lines = vec![format!("{server} · recipients on {day} (UTC) · {state}")];
    lines.push(if statement.accounts.is_empty() { "no mail".to_owned() } else { accounts.to_string() });
    if !statement.only.is_empty() {
        lines.push(format!("Only the mail of {}.", statement.only.join(", ")));
    }
    if let Some(from_ms) = statement.counted_from_ms {
        lines.push(format!("The daily accounts began at {}.", date(from_ms)));
    }
    for period in &statement.unknown {
        let caveat = sealane_evidence::statement::restore_caveat(*period);
        lines.push(format!("The daily accounts were restored {caveat}."));
    }
    if !statement.is_closed {
        let issued = date(statement.issued_ms);
        lines.push(format!("The day is still open. These are the counts at {issued}."));
    }
    lines.join("\n")
}
