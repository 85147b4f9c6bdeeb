//! Runs kubectl.
use super::Unavailable;
use anyhow::{Context, anyhow};
use serde_json::Value;
use std::{
    io::{self, IsTerminal, Read, Write},
    process::{Command, Stdio},
    thread,
};

/// The program, which is looked up in `PATH`.
pub(super) const PROGRAM: &str = "kubectl";
/// How much of kubectl's standard error is kept, in bytes from its end.
const MAX_MESSAGE_BYTES: usize = 2048;

/// Where a user finds the ClusterRoles to ask for.
pub(super) const ROLES: &str = "`kubectl get clusterroles -l sealane.io/role` lists them (docs/kubectl.md)";

/// A way to run kubectl, with the user's flags.
#[derive(Debug)]
pub(super) struct Kubectl {
    program: &'static str,
    pub(super) flags: Vec<String>,
}

/// One request to the API server.
#[derive(Debug)]
pub(super) struct Call<'a> {
    /// What the request does, as it continues "cannot …".
    pub(super) purpose: &'a str,
    /// What to ask for if RBAC forbids the request.
    pub(super) needs: &'a str,
    pub(super) args: &'a [&'a str],
    /// The object for kubectl's standard input.
    pub(super) input: Option<&'a Value>,
}

impl Kubectl {
    pub(super) fn new(flags: Vec<String>) -> Self {
        let program = PROGRAM;
        Self { program, flags }
    }

    /// Returns a kubectl that runs a shell script, in which `$1` is the verb.
    #[cfg(test)]
    pub(super) fn scripted(script: &str) -> Self {
        let flags = ["-c", script, PROGRAM].map(str::to_owned).into();
        let program = "sh";
        Self { program, flags }
    }

    /// Makes a request and returns its answer. kubectl's messages go to standard error as they
    /// come, because a credential plugin may ask the user to log in.
    pub(super) fn call(&self, call: &Call<'_>) -> anyhow::Result<Value> {
        let stdin = match call.input {
            Some(_) => Stdio::piped(),
            None if io::stdin().is_terminal() => Stdio::inherit(),
            // A pipe carries the input of the command, such as a policy.
            None => Stdio::null(),
        };
        let mut child = Command::new(self.program)
            .args(&self.flags)
            .args(call.args)
            .arg("--output=json")
            .stdin(stdin)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot run kubectl, which must be in PATH")?;
        if let Some((mut stdin, object)) = child.stdin.take().zip(call.input) {
            // If kubectl has exited already, its status and messages say why.
            let _written = stdin.write_all(object.to_string().as_bytes());
        }
        let stderr = child.stderr.take().context("kubectl's standard error")?;
        let messages = thread::spawn(move || last_messages(stderr, io::stderr()));
        let output = child.wait_with_output().context("kubectl")?;
        let messages = messages.join().unwrap_or_default();
        if !output.status.success() {
            return Err(explain(call, &messages));
        }
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("cannot {}: kubectl printed no JSON", call.purpose))
    }
}

/// Copies `stream` to `echo` until it ends, and returns its end.
pub(super) fn last_messages(mut stream: impl Read, mut echo: impl Write) -> String {
    let mut kept = Vec::new();
    let mut buffer = [0; 512];
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        let _echoed = echo.write_all(&buffer[..length]);
        kept.extend_from_slice(&buffer[..length]);
        kept.drain(..kept.len().saturating_sub(MAX_MESSAGE_BYTES));
    }
    String::from_utf8_lossy(&kept).trim().to_owned()
}

/// Adds the way out to a failure of kubectl, which has printed `messages`.
fn explain(call: &Call<'_>, messages: &str) -> anyhow::Error {
    let Call { purpose, needs, .. } = call;
    let has = |words: &str| messages.contains(words);
    if has("forbidden") {
        anyhow!("you may not {purpose}. Ask for {needs}: {ROLES}")
    } else if has("doesn't have a resource type") {
        anyhow!("cannot {purpose}: Sealane is not installed in this Kubernetes. Check --context")
    } else if has("Unable to connect to the server") || has("The connection to the server") {
        let why = "the API server does not answer. Check --kubeconfig and --context";
        Unavailable(format!("cannot {purpose}: {why}")).into()
    } else {
        anyhow!("cannot {purpose}: kubectl failed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_of_kubectl_gets_a_way_out() {
        let call = Call { purpose: "list pods", needs: "a role", args: &[], input: None };
        for (messages, way_out, code) in [
            ("(Forbidden): pods is forbidden", "Ask for a role", 1),
            ("the server doesn't have a resource type", "not installed", 1),
            ("The connection to the server a was refused", "--context", 69),
            ("anything else", "cannot list pods: kubectl failed", 1),
        ] {
            let error = explain(&call, messages);
            assert!(error.to_string().contains(way_out), "{error}");
            assert_eq!(crate::exit_code(&error), code, "{error}");
        }
    }

    #[test]
    fn all_messages_are_echoed_and_only_their_end_is_kept() {
        let text = "a".repeat(10_000) + "end\n";
        let mut echo = Vec::new();
        let kept = last_messages(text.as_bytes(), &mut echo);
        assert!(kept.ends_with("end") && kept.len() <= MAX_MESSAGE_BYTES);
        assert_eq!(echo, text.as_bytes());
    }
}
