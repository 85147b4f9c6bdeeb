//! The command line of sendmail(1). It is older than the conventions that clap follows: `-oi` and `-bp` are single
//! options, and most options have to be accepted and ignored.
use super::{Program, input::End};
use crate::{
    compose::Call,
    envelope::SpoolId,
    protocol::{Request, Selection},
};
use std::path::PathBuf;

/// The options that take a value, which is attached or is the next argument.
const WITH_VALUE: &str = "ABFLNORVbefhopr";
/// The options without a value that have no effect here.
const IGNORED: &str = "GUmnv";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Send(Call, End),
    /// Speak SMTP on standard input and output. Each message gets these options.
    Smtp(Call),
    Manage(Request),
    CheckAliases,
    Serve(PathBuf),
    Help,
}

pub(super) fn parse(program: Program, arguments: impl Iterator<Item = String>) -> Result<Mode, String> {
    let mut arguments = arguments.peekable();
    // Long options count only in first place, where no caller puts an address from a web form.
    if let Some(option) = arguments.next_if(|first| first.starts_with("--") && first != "--") {
        return long_option(&option, &Vec::from_iter(arguments));
    }
    let mut call = Call::default();
    let mut end = End::LoneDot;
    let mut mode = match program {
        Program::Sendmail => None,
        Program::Mailq => Some(Mode::Manage(Request::List)),
        Program::Newaliases => Some(Mode::CheckAliases),
    };
    while let Some(argument) = arguments.next() {
        if argument == "--" {
            call.recipients.extend(arguments.by_ref());
            break;
        }
        let Some(mut letters) = argument.strip_prefix('-').map(str::chars) else {
            call.recipients.push(argument);
            continue;
        };
        while let Some(letter) = letters.next() {
            let mut value = String::new();
            if WITH_VALUE.contains(letter) || letter == 'q' {
                value = letters.by_ref().collect();
            }
            if WITH_VALUE.contains(letter) && value.is_empty() {
                value = arguments.next().ok_or_else(|| format!("-{letter} needs a value"))?;
            }
            match (letter, value.as_str()) {
                ('t', _) => call.reads_recipients = true,
                ('i', _) | ('o', "i" | "itrue") => end = End::EndOfFile,
                ('f' | 'r', _) => call.sender = Some(value),
                ('F', _) => call.full_name = Some(value),
                ('N', _) => call.dsn.notify = Some(value),
                ('R', _) => call.dsn.ret = Some(value),
                ('V', _) => call.dsn.envid = Some(value),
                ('b', "m") => mode = None,
                ('b', "p") => mode = Some(Mode::Manage(Request::List)),
                ('b', "i") | ('I', _) => mode = Some(Mode::CheckAliases),
                ('q', "") => mode = Some(Mode::Manage(Request::Flush)),
                ('b', "s") => mode = Some(Mode::Smtp(Call::default())),
                ('b' | 'q', _) => return Err(format!("-{letter}{value} is not supported")),
                _ if WITH_VALUE.contains(letter) || IGNORED.contains(letter) => {}
                _ => return Err(format!("{argument:?} has an unknown option: see --help")),
            }
        }
    }
    match mode {
        None if call.recipients.is_empty() && !call.reads_recipients => Err("name a recipient, or use -t".to_owned()),
        None => Ok(Mode::Send(call, end)),
        Some(Mode::Smtp(_)) if call.recipients.is_empty() => Ok(Mode::Smtp(Call { reads_recipients: false, ..call })),
        Some(mode) if call.recipients.is_empty() => Ok(mode),
        Some(_) => Err("this mode takes no recipients".to_owned()),
    }
}

fn long_option(option: &str, values: &[String]) -> Result<Mode, String> {
    let id =
        |text: &str| SpoolId::parse(text.trim_end_matches('!')).ok_or_else(|| format!("{text:?} is no id of mailq"));
    let selection = |text: &str| match text {
        "refused" => Ok(Selection::Refused),
        _ => id(text).map(Selection::One),
    };
    Ok(match (option, values) {
        ("--help", _) => Mode::Help,
        ("--serve", [folder]) => Mode::Serve(folder.into()),
        ("--show", [value]) => Mode::Manage(Request::Show(id(value)?)),
        ("--retry", [value]) => Mode::Manage(Request::Retry(selection(value)?)),
        ("--delete", [value]) => Mode::Manage(Request::Delete(selection(value)?)),
        _ => {
            return Err(format!("{option:?} is unknown, or needs one value: see --help"));
        }
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn parsed(program: Program, line: &str) -> Result<Mode, String> {
        parse(program, line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn the_arguments_of_common_callers_are_understood() {
        use End::{EndOfFile, LoneDot};
        // The line, then the sender, the recipients, -t and the end of the input.
        for (line, expected) in [
            ("-FCronDaemon -i -B8BITMIME -oem root", ("", "root", false, EndOfFile)),
            ("-FCronDaemon -i -odi -oem -oi -t -f root", ("root", "", true, EndOfFile)),
            ("-t -i -fshop@a.example", ("shop@a.example", "", true, EndOfFile)),
            ("-t", ("", "", true, LoneDot)),
            ("-oi -f ann@web1 -t", ("ann@web1", "", true, EndOfFile)),
            ("-i -r ann -- -bob eve", ("ann", "-bob eve", false, EndOfFile)),
            ("-ti -v -o db -O DeliveryMode=b -B 7BIT", ("", "", true, EndOfFile)),
            ("-bm ann -f bob eve", ("bob", "ann eve", false, LoneDot)),
        ] {
            let Ok(Mode::Send(call, end)) = parsed(Program::Sendmail, line) else {
                panic!("{line}");
            };
            let sender = call.sender.unwrap_or_default();
            let recipients = call.recipients.join(" ");
            assert_eq!((&*sender, &*recipients, call.reads_recipients, end), expected, "{line}");
        }
    }

    #[test]
    fn the_name_of_the_program_is_a_mode() {
        for (program, line) in [(Program::Mailq, "-bp"), (Program::Newaliases, "-bi")] {
            assert_eq!(parsed(program, "").unwrap(), parsed(Program::Sendmail, line).unwrap());
        }
    }

    #[test]
    fn options_that_write_files_or_change_the_mode_are_refused() {
        for line in [
            "",
            "-f",
            "-t -X/var/www/a.php",
            "-C/tmp/a.cf root",
            "-bs root",
            "-bd",
            "-q30m",
            "-bp root",
            "-t --delete refused",
            "--show ../a",
            "--delete",
        ] {
            assert!(parsed(Program::Sendmail, line).is_err(), "{line}");
        }
    }
}
