//! The list of commands in `--help`, grouped like the parts of the manual.
use clap::Command;

/// The headings, each with the names of its commands. A command that is missing here is not listed.
const GROUPS: [(&str, &str); 5] = [
    ("Start", "setup join automate container import context whoami certificate dns"),
    ("Receive and send", "policy dkim dmarc api-key webhook suppression explain sendmail sidecar"),
    ("Protect and prove", "pki tls keys content encryption trace proof certified statement"),
    ("Operate", "doctor notices cluster node queue message events audit console backup restore"),
    ("Reference", "completion man"),
];

/// Makes the help of `program` list its visible commands in groups.
///
/// clap has only one heading for commands, so this hides them from clap's list, and puts the groups
/// into the help template. Use the result only for parsing: generated manual pages would omit the
/// hidden commands.
pub(crate) fn grouped(program: Command) -> Command {
    let groups: String = GROUPS.iter().filter_map(|(heading, names)| render_group(&program, heading, names)).collect();
    let template = format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{groups}{{all-args}}{{after-help}}");
    let name = program.get_bin_name().unwrap_or(program.get_name());
    let usage = format!("{name} [OPTIONS] <COMMAND>");
    program.help_template(template).override_usage(usage).mut_subcommands(|command| command.hide(true))
}

/// Renders a heading and its commands, wrapped and styled by clap. Returns `None` if all are hidden.
fn render_group(program: &Command, heading: &str, names: &'static str) -> Option<String> {
    let visible = names.split(' ').filter_map(|name| {
        let command = program.find_subcommand(name).filter(|c| !c.is_hide_set())?;
        Some(Command::new(name).about(command.get_about()?.clone()))
    });
    let mut group =
        Command::new("group").disable_help_subcommand(true).help_template("{subcommands}").subcommands(visible);
    if !group.has_subcommands() {
        return None;
    }
    let style = program.get_styles().get_header();
    let list = group.render_help();
    Some(format!("{style}{heading}:{style:#}\n{}\n", list.ansi()))
}

#[cfg(test)]
mod tests {
    use super::{GROUPS, grouped};
    use crate::Cli;
    use clap::{Command, CommandFactory};

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let program = Cli::command();
        let mut defined: Vec<&str> = program.get_subcommands().map(Command::get_name).collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        defined.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, defined);
    }

    #[test]
    fn the_help_lists_each_command_once_under_its_heading() {
        let help = grouped(Cli::command()).render_long_help().to_string();
        for (heading, names) in GROUPS {
            let heading = format!("{heading}:");
            let listed: Vec<&str> = help
                .lines()
                .skip_while(|line| *line != heading)
                .take_while(|line| !line.is_empty())
                .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
                .filter(|name| !name.is_empty())
                .collect();
            assert_eq!(listed.join(" "), names, "{help}");
        }
        assert!(!help.contains("Commands:"), "{help}");
        for part in ["sealane [OPTIONS] <COMMAND>", "\nOptions:", "\nExit codes:"] {
            assert!(help.contains(part), "{part}: {help}");
        }
    }
}
