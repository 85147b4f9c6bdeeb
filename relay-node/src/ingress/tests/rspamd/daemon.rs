//! An rspamd process with Debian's configuration, changed so that it talks to the test only.
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::Duration,
};

const DEBIAN_CONFIG: &str = "/etc/rspamd";
/// The timeout for rspamd's start, which takes several seconds of CPU time, and for each request.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A running rspamd process, which is killed when this is dropped.
pub(super) struct Rspamd {
    pub(super) address: SocketAddr,
    process: Child,
    _folder: tempfile::TempDir,
}

/// Copies the configuration without its listening addresses and the URLs of remote maps, and
/// without what this machine's administrator has added.
fn copy_config(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    if from.ends_with("local.d") || from.ends_with("override.d") {
        return;
    }
    let entries = fs::read_dir(from).expect("rspamd is installed: run make packages-test");
    for entry in entries.map(Result::unwrap) {
        let source = entry.path();
        let target = to.join(entry.file_name());
        if source.is_dir() {
            copy_config(&source, &target);
        } else if source.extension().is_some_and(|e| e == "conf" || e == "inc") {
            let text = fs::read_to_string(&source).unwrap();
            let is_remote = |line: &str| line.contains("http://") || line.contains("https://");
            let lines = text.split_inclusive('\n');
            let kept = lines.filter(|line| !is_remote(line) && !line.contains("bind_socket"));
            // Without the "fallback+" prefix, the packaged copies are used in place of the removed
            // remote maps.
            fs::write(target, kept.collect::<String>().replace("fallback+", "")).unwrap();
        }
    }
}

impl Rspamd {
    /// Starts rspamd, and blocks until it serves. `files` are added to its configuration.
    pub(super) fn start(nameserver: SocketAddr, files: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("config");
        copy_config(Path::new(DEBIAN_CONFIG), &config);
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let worker = format!("bind_socket = \"{address}\"; count = 1;");
        // Hyperscan only makes rules faster, and compiling its database takes long.
        let options = format!("disable_hyperscan = true; dns {{ nameserver = [\"{nameserver}\"]; }}");
        let disabled = "enabled = false;";
        let isolation = [
            ("local.d/options.inc", options.as_str()),
            ("override.d/logging.inc", "type = \"console\";"),
            ("override.d/worker-normal.inc", &worker),
            ("override.d/worker-controller.inc", disabled),
            ("override.d/worker-proxy.inc", disabled),
            ("override.d/worker-fuzzy.inc", disabled),
            // Disable multimap, because all its default rules read remote maps.
            ("override.d/multimap.conf", disabled),
            // Replaces the file that names rspamd.com's fuzzy servers.
            ("modules.d/fuzzy_check.conf", "fuzzy_check { enabled = false; }"),
        ];
        for (name, text) in isolation.iter().chain(files) {
            fs::write(config.join(name), format!("{text}\n")).unwrap();
        }

        let mut command = Command::new("rspamd");
        // Without --insecure it does not run as root.
        command.args(["--no-fork", "--insecure", "--config"]);
        command.arg(config.join("rspamd.conf"));
        for name in ["CONFDIR", "LOCAL_CONFDIR"] {
            command.arg(format!("--var={name}={}", config.display()));
        }
        for name in ["DBDIR", "RUNDIR", "LOGDIR"] {
            command.arg(format!("--var={name}={}", folder.path().display()));
        }
        command.process_group(0).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut rspamd = Self { address, process: command.spawn().unwrap(), _folder: folder };
        rspamd.wait_for_worker();
        rspamd
    }

    fn wait_for_worker(&mut self) {
        let log = BufReader::new(self.process.stderr.take().unwrap());
        let (sender, lines) = mpsc::channel();
        // The thread reads to the end, so that rspamd never blocks on its log.
        std::thread::spawn(move || {
            for line in log.split(b'\n').map_while(Result::ok) {
                let _ = sender.send(String::from_utf8_lossy(&line).into_owned());
            }
        });
        let mut log = String::new();
        while !log.ends_with(&format!("listen on: {}", self.address)) {
            match lines.recv_timeout(TIMEOUT) {
                Ok(line) => log.extend(["\n", &line]),
                Err(e) => panic!("rspamd did not start: {e}{log}"),
            }
        }
    }

    /// Asks rspamd directly, with these HTTP header lines, and returns its response.
    pub(super) fn check(&self, headers: &str, message: &str) -> serde_json::Value {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let length = message.len();
        let head = format!("POST /checkv2 HTTP/1.0\r\n{headers}Content-Length: {length}\r\n\r\n");
        stream.write_all((head + message).as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    }
}

impl Drop for Rspamd {
    fn drop(&mut self) {
        // The workers are in the process group of the main process.
        let kill = format!("kill -KILL -{}", self.process.id());
        let _ = Command::new("sh").args(["-c", &kill]).status();
        let _ = self.process.wait();
    }
}
