//! The commands `sendmail`, `mailq` and `newaliases`.
mod arguments;
mod direct;
mod input;
mod listing;

use crate::{
    compose::{self, Call},
    config::{self, Config},
    envelope::quoted,
    failure::{Exit, Failure},
    machine,
    protocol::{self, FrameLimits, Others, ReadError, Reply, Request, Sent, Success},
    relay::within,
    service,
    session::{LocalSession, Step},
};
use arguments::Mode;
use std::{
    ffi::OsString,
    io::{self, BufRead, Write},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::net::UnixStream;

/// Where the service listens, unless `SEALANE_SENDMAIL_SOCKET` names another socket.
const DEFAULT_SOCKET: &str = "/run/sealane-sendmail.socket";
/// Timeout for a request to the service, which includes its start and the account's other requests.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(300);

/// The help text.
pub const USAGE: &str = "Send a message from standard input, as /usr/sbin/sendmail does for cron and PHP.

The message goes to this machine's spool, which submits it when a relay answers. Without the spool's
socket, as in a container, it is submitted directly. The configuration is /etc/sealane/sendmail.yaml.

  sendmail [OPTION...] [RECIPIENT...]
    -t                 also send to the addresses in To, Cc and Bcc
    -i, -oi            do not end the message at a line with a lone dot
    -f, -r ADDRESS     the envelope sender
    -F NAME            the display name, if the message has no From field
    -N, -R, -V VALUE   NOTIFY, RET and ENVID, for delivery status notifications
  sendmail -bs         speak SMTP on standard input and output
  sendmail -bp         list your messages in the spool and count the others; also: mailq
  sendmail -bi         check /etc/aliases, and name the .forward files; also: newaliases
  sendmail -q          try the deferred messages now
  sendmail --show ID
  sendmail --retry ID|refused
  sendmail --delete ID|refused
  sendmail --serve DIR   run the spool service, with its listening socket as standard input

The exit codes are those of sysexits.h: 64 wrong arguments, 65 invalid or too large message, 66 no such
message, 67 recipient refused, 69 message refused, 74 I/O error, 75 try again later, 77 sender not
allowed, 78 wrong configuration. The spool keeps a refused message, and mailq lists it.";

/// The name under which the program is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// `sendmail`, or `sealane sendmail`.
    Sendmail,
    /// `mailq`, which is `sendmail -bp`.
    Mailq,
    /// `newaliases`, which is `sendmail -bi`.
    Newaliases,
}

impl Program {
    /// Returns the program that has the file name of `path`, if there is one.
    pub fn named(path: &Path) -> Option<Self> {
        match path.file_name()?.to_str()? {
            // bsd-mailx and mailutils have called it `send-mail` since BSD.
            "sendmail" | "send-mail" => Some(Self::Sendmail),
            "mailq" => Some(Self::Mailq),
            "newaliases" => Some(Self::Newaliases),
            _ => None,
        }
    }
}

/// Runs a command with the arguments that follow its name, and returns its exit code. It blocks while it reads
/// standard input, so it should be the only task of its runtime.
///
/// # Cancel safety
/// If this is cancelled, the message may or may not have been sent.
pub async fn run(program: Program, arguments: &[OsString]) -> u8 {
    let arguments = arguments.iter().map(|a| a.to_string_lossy().into_owned());
    let outcome = match arguments::parse(program, arguments) {
        Ok(mode) => Box::pin(execute(mode)).await,
        Err(why) => Err(Exit::Usage.because(why)),
    };
    match outcome {
        Ok(()) => 0,
        Err(failure) => {
            failure.text.lines().for_each(warn);
            failure.exit as u8
        }
    }
}

/// Returns the path in an environment variable. The caller may set it, because this process has no privileges to lend.
fn path(variable: &str, default: &str) -> PathBuf {
    std::env::var_os(variable).unwrap_or_else(|| default.into()).into()
}

pub(crate) fn socket_path() -> PathBuf {
    path("SEALANE_SENDMAIL_SOCKET", DEFAULT_SOCKET)
}

fn load_config() -> Result<Config, Failure> {
    Config::load(&path("SEALANE_SENDMAIL_CONFIG", config::DEFAULT_PATH))
}

async fn execute(mode: Mode) -> Result<(), Failure> {
    match mode {
        Mode::Help => print(format!("{USAGE}\n").as_bytes()),
        Mode::Serve(folder) => service::run(load_config(), &folder).await,
        Mode::CheckAliases => {
            check_aliases();
            Ok(())
        }
        Mode::Send(call, end) => {
            let input = input::read(io::stdin().lock(), end, config::MAX_MESSAGE_BYTES)?;
            send(call, &input).await?.warnings.iter().for_each(|text| warn(text));
            Ok(())
        }
        Mode::Smtp(options) => converse(options).await,
        Mode::Manage(request) => match call_service(&socket_path(), &request, &[], SERVICE_TIMEOUT).await? {
            (Success::Listing(all), _) => print(listing::render(&all, Others::default()).as_bytes()),
            (Success::PartialListing(own, others), _) => print(listing::render(&own, others).as_bytes()),
            (Success::Done | Success::Sent(_), content) => print(&content),
        },
    }
}

/// The scripts of other packages call this, so it does not fail, not even before we are configured.
fn check_aliases() {
    let file = load_config().map_or_else(|_| config::DEFAULT_ALIASES.into(), |config| config.aliases);
    compose::check_aliases(&machine::read_aliases, &file).iter().for_each(|text| warn(text));
    let machine::ForwardFiles { found, closed_homes } = machine::forward_files();
    for path in found {
        warn(&format!("{} is not followed: write an alias instead, and remove it", quoted(&path.to_string_lossy())));
    }
    if closed_homes > 0 {
        warn(&format!("home directories that only root can search for .forward files: {closed_homes}"));
    }
}

/// Hands a message to the spool or, if there is none, to a relay.
async fn send(call: Call, input: &[u8]) -> Result<Sent, Failure> {
    let socket = socket_path();
    if !socket.exists() {
        return direct::send(&load_config()?, &call, input).await;
    }
    match call_service(&socket, &Request::Send(call), input, SERVICE_TIMEOUT).await? {
        (Success::Sent(sent), _) => Ok(sent),
        // The service of an older release, which runs until its restart, replies `Done`.
        _ => Ok(Sent::default()),
    }
}

/// Runs an SMTP session on standard input and output.
async fn converse(options: Call) -> Result<(), Failure> {
    let mut session = LocalSession::new(machine::hostname(), options);
    loop {
        match session.next_step() {
            Step::Read => {
                let mut input = io::stdin().lock();
                let bytes =
                    input.fill_buf().map_err(|error| Exit::IoErr.because(format!("standard input: {error}")))?;
                if bytes.is_empty() {
                    return Ok(());
                }
                session.input(bytes);
                let length = bytes.len();
                input.consume(length);
            }
            Step::Write(bytes) => print(&bytes)?,
            Step::Send(call, content) => session.sent(send(call, &content).await),
            Step::Close => return Ok(()),
        }
    }
}

/// Sends a request to the service, and returns its reply with the content.
pub(crate) async fn call_service(
    socket: &Path,
    request: &Request,
    content: &[u8],
    timeout: Duration,
) -> Result<(Success, Vec<u8>), Failure> {
    let limits = FrameLimits { head: u32::MAX.into(), content: u32::MAX.into() };
    let exchange = async {
        let mut stream = UnixStream::connect(socket).await?;
        // The service refuses a message that is too large without reading it, and its reply says why.
        let _ = protocol::write(&mut stream, request, content).await;
        protocol::read::<Reply>(&mut stream, limits).await
    };
    let (reply, content) = within(timeout, exchange).await.map_err(|error: ReadError| {
        Exit::TempFail.because(format!("no reply from the spool at {}: {error}", socket.display()))
    })?;
    Ok((reply?, content))
}

fn print(bytes: &[u8]) -> Result<(), Failure> {
    let mut output = io::stdout();
    match output.write_all(bytes).and_then(|()| output.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Exit::IoErr.because(format!("standard output: {error}")))
        }
        _ => Ok(()),
    }
}

/// Writes to standard error, which a daemon may have closed.
fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "sendmail: {text}");
}
