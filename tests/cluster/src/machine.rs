//! A bare machine for `sealane setup` and `join`: a network namespace with a root folder of its own, so that files,
//! accounts and ports are the real ones. It has no systemd, so the test starts its processes and runs its timers.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::Namespaces;
use crate::load::{ListenerKind, Target};
use crate::process::{Lifetime, Running, Spec};
use crate::{clocks, tools};

/// The folder of the programs inside a machine.
pub const PROGRAMS: &str = "/opt/sealane";
/// The names and ids of the service accounts. Each has a group with the same id.
const ACCOUNTS: [(&str, u32); 2] = [("sealane-control", 901), ("sealane-relay", 902)];
/// Shell code that enters a machine's root folder, which shares only programs and devices with the
/// host.
const ENTER: &str = "root=$1 programs=$2; shift 2; mount --bind /usr \"$root/usr\" && mount --rbind /dev \"$root/dev\" \
                     && mount -t proc proc \"$root/proc\" && mount --bind \"$programs\" \"$root/opt/sealane\" && exec \
                     chroot \"$root\" \"$@\"";

/// The lines with which a relay accepts mail without a name server.
pub const NO_NAME_SERVER: &str = "sessions: { senderDomains: false }\nchecks: { senders: false }\n";

#[derive(Debug)]
pub struct Machine {
    pub name: String,
    pub root: PathBuf,
    pub namespace: PathBuf,
    pub address: Ipv4Addr,
    /// The folder outside the machine that has its programs.
    pub programs: PathBuf,
    /// Dropping them is a power loss that spares the disk.
    pub processes: Vec<Running>,
}

/// Copies the libraries that the control plane takes from outside `/usr` below `root`. These are
/// conda-forge's RocksDB and what it needs, if the build links that.
fn copy_libraries(root: &Path) -> Result<()> {
    let listed = tools::run(Command::new("ldd").arg(tools::binary("control-plane")?))?;
    for line in String::from_utf8(listed.stdout)?.lines() {
        let path = line.split_once(" => /").and_then(|(_, rest)| rest.rsplit_once(" ("));
        if let Some((path, _)) = path
            && !path.starts_with("usr/")
            && !path.starts_with("lib")
        {
            let copy = root.join(path);
            fs::create_dir_all(copy.parent().context("a folder")?)?;
            fs::copy(Path::new("/").join(path), copy)?;
        }
    }
    Ok(())
}

impl Machine {
    pub fn new(folder: &Path, name: &str, namespaces: &Namespaces) -> Result<Self> {
        let root = folder.join(name);
        for inside in ["usr", "dev", "proc", "etc", "tmp", "opt/sealane"] {
            fs::create_dir_all(root.join(inside))?;
        }
        for link in ["bin", "sbin", "lib", "lib64"] {
            symlink(format!("usr/{link}"), root.join(link))?;
        }
        copy_libraries(&root)?;
        let accounts = ACCOUNTS.map(|(name, id)| format!("{name}:x:{id}:{id}::/:/usr/sbin/nologin\n"));
        fs::write(root.join("etc/passwd"), format!("root:x:0:0::/:/bin/sh\n{}", accounts.concat()))?;
        fs::write(root.join("etc/resolv.conf"), "nameserver 127.0.0.1\n")?;
        clocks::compile(&root.join("clock.so"))?;
        clocks::set(&root.join("clock"), 0)?;
        fs::set_permissions(root.join("clock"), fs::Permissions::from_mode(0o666))?;
        Ok(Self {
            programs: tools::folder()?,
            address: namespaces.address(name)?,
            namespace: namespaces.path(name)?,
            name: name.to_owned(),
            root,
            processes: Vec::new(),
        })
    }

    fn enter(&self, words: &[&str]) -> Vec<String> {
        let before = ["--mount", "--", "sh", "-c", ENTER, "enter"];
        let mut all: Vec<String> = before.map(str::to_owned).into();
        all.push(self.root.display().to_string());
        all.push(self.programs.display().to_string());
        all.extend(["env", "LD_PRELOAD=/clock.so", "TEST_CLOCK=/clock"].map(str::to_owned));
        all.extend(words.iter().map(|word| (*word).to_owned()));
        all
    }

    /// Returns a command that runs its arguments in this machine's network namespace.
    pub fn network(&self) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.namespace.display()));
        command.arg("--");
        command
    }

    /// Returns a command that runs `words` on this machine, as root.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = self.network();
        command.arg("unshare").args(self.enter(words));
        command
    }

    /// Runs `sealane` on this machine, and returns its JSON output.
    pub fn sealane(&self, words: &[&str]) -> Result<Value> {
        let program = format!("{PROGRAMS}/sealane");
        let output = tools::run(&mut self.command(&[&[program.as_str(), "-o", "json"], words].concat()))?;
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("{words:?}: {}", String::from_utf8_lossy(&output.stdout)))
    }

    /// Starts both processes under their service accounts, as their systemd units would.
    pub fn start(&mut self) -> Result<()> {
        let bind = "+net_bind_service";
        for ((account, id), program) in ACCOUNTS.into_iter().zip(["control-plane", "relay-node"]) {
            let id = id.to_string();
            let program_path = format!("{PROGRAMS}/{program}");
            let config = format!("/etc/sealane/{program}.yaml");
            let mut words = vec!["setpriv", "--reuid", &id, "--regid", &id, "--clear-groups"];
            // Changing the user clears the parent-death signal, so set it again.
            words.extend(["--pdeathsig", "KILL"]);
            if account == "sealane-relay" {
                words.extend(["--inh-caps", bind, "--ambient-caps", bind]);
            }
            words.extend([program_path.as_str(), "--config", &config]);
            let spec = Spec {
                name: format!("{program} of {}", self.name),
                program: "unshare".into(),
                args: self.enter(&words),
                namespace: Some(self.namespace.clone()),
                environment: Vec::new(),
                folder: self.root.clone(),
                log: self.root.join(format!("{program}.log")),
            };
            let child = spec.spawn(Lifetime::WithParent)?;
            self.processes.push(Running::new(child));
        }
        Ok(())
    }

    pub fn target(&self, port: u16, kind: ListenerKind) -> Target {
        let address = SocketAddr::from((self.address, port));
        Target { address, kind }
    }

    /// Sets this machine's clock to so many days from now.
    pub fn set_day(&self, day: i64) -> Result<()> {
        clocks::set(&self.root.join("clock"), day * 86_400)
    }

    /// Adds lines to a file in /etc/sealane.
    pub fn append(&self, file: &str, lines: &str) -> Result<()> {
        let file = self.root.join("etc/sealane").join(file);
        Ok(fs::write(&file, fs::read_to_string(&file)? + lines)?)
    }

    /// Runs `sealane setup` with `more` arguments, lets `adjust` change the files, starts the machine and runs setup again.
    pub fn set_up(&mut self, more: &[&str], adjust: impl FnOnce(&Self) -> Result<()>) -> Result<Value> {
        let address = self.address.to_string();
        let setup = [&["setup", "--programs", PROGRAMS, "--address", &address], more].concat();
        self.sealane(&setup)?;
        adjust(self)?;
        self.start()?;
        self.sealane(&setup)
    }

    /// Has `first` invite this machine with the settings that it has, and lets this one join the cluster.
    pub fn join(&mut self, first: &Self, number: &str) -> Result<()> {
        let address = self.address.to_string();
        let invite = ["node", "invite", number, "--address", &address, "--with-settings", "--out", "/invitation"];
        let invited = first.sealane(&invite)?;
        ensure!(invited["wantedCopies"] == 3, "{invited}");
        fs::rename(first.root.join("invitation"), self.root.join("invitation"))?;
        let written = self.sealane(&["join", "/invitation"])?;
        ensure!(written["running"] == false, "{written}");
        self.start()?;
        let joined = self.sealane(&["join", "/invitation"])?;
        ensure!(joined["running"] == true, "{joined}");
        Ok(())
    }
}
