//! Output formatting for all commands.
use crate::Output;
use comfy_table::{Table, presets::NOTHING};
pub(crate) use sealane_admin_client::text::{age, date, last_reply};
use serde_json::Value;
use std::io::Write as _;

pub(crate) fn table(header: &[&str]) -> Table {
    let mut t = Table::new();
    t.load_preset(NOTHING).set_header(header);
    t
}

pub(crate) fn now_ms() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0)
}

/// Writes a line for `say!`. If the reader has closed the pipe, as `head` does, exits successfully.
pub(crate) fn write_line(line: std::fmt::Arguments<'_>) {
    let mut out = std::io::stdout().lock();
    if let Err(e) = writeln!(out, "{line}").and_then(|()| out.flush()) {
        let pipe_closed = e.kind() == std::io::ErrorKind::BrokenPipe;
        if !pipe_closed {
            eprintln!("sealane: standard output: {e}");
        }
        std::process::exit(i32::from(!pipe_closed));
    }
}

pub(crate) fn print(output: Output, json: &Value, table: impl FnOnce() -> String) {
    match output {
        Output::Table => {
            // Trim the padding of the last column, which would wrap on a narrow terminal.
            let text = table();
            let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
            say!("{}", lines.join("\n"));
        }
        Output::Json => say!("{json}"),
    }
}
