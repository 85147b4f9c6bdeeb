//! The command line of `kubectl sealane`: that of `sealane`, with kubectl's flags.
use crate::{Cli, help};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches};
use std::ffi::OsString;

const ABOUT: &str = "Administers a RelayCluster in Kubernetes.";
const LONG_ABOUT: &str = "Administers a RelayCluster in Kubernetes.

It uses your kubeconfig, and your role follows from Kubernetes RBAC:

  kubectl sealane -n mail cluster status
  kubectl sealane -n mail queue list";
const HEADING: &str = "Kubernetes";
const RELAY_CLUSTER: &str = "relaycluster";

/// One of kubectl's flags, which is passed on to it.
struct Passed {
    long: &'static str,
    help: &'static str,
}

const fn passed(long: &'static str, help: &'static str) -> Passed {
    Passed { long, help }
}

/// The flags that may stand anywhere.
const GLOBAL: [Passed; 6] = [
    passed("namespace", "The namespace of the RelayCluster"),
    passed("kubeconfig", "The kubeconfig file to use"),
    passed("as", "The user to impersonate"),
    passed("as-group", "A group to impersonate; may be repeated"),
    passed("as-uid", "The UID to impersonate"),
    passed("request-timeout", "The timeout of a request to Kubernetes"),
];

/// The flags that must precede the command, because commands have their own --cluster, --user and
/// --server, or could be taken to mean the control plane.
const LEADING: [Passed; 8] = [
    passed("cluster", "The kubeconfig cluster to use"),
    passed("user", "The kubeconfig user to use"),
    passed("server", "The address of the API server"),
    passed("token", "The bearer token for the API server"),
    passed("certificate-authority", "The API server's CA certificate"),
    passed("client-certificate", "Your certificate for the API server"),
    passed("client-key", "The private key of --client-certificate"),
    passed("tls-server-name", "The name in the API server's certificate"),
];

/// The flags that only `kubectl sealane` has.
#[derive(Debug)]
pub(crate) struct Flags {
    /// The arguments for every run of kubectl.
    pub(super) kubectl: Vec<String>,
    pub(super) relay_cluster: Option<String>,
}

impl Passed {
    fn arg(&self) -> Arg {
        // The help text is the id, because a global argument is silently replaced by a command's
        // own argument with the same id.
        Arg::new(self.help)
            .long(self.long)
            .short((self.long == "namespace").then_some('n'))
            .value_name("VALUE")
            .action(ArgAction::Append)
            .help(self.help)
            .help_heading(HEADING)
    }
}

fn command() -> clap::Command {
    let relay_cluster = Arg::new(RELAY_CLUSTER)
        .long(RELAY_CLUSTER)
        .value_name("NAME")
        .global(true)
        .help("The RelayCluster, if the namespace has several")
        .help_heading(HEADING);
    let mut command = Cli::command()
        .bin_name("kubectl sealane")
        .about(ABOUT)
        .long_about(LONG_ABOUT)
        .arg(relay_cluster)
        .args(GLOBAL.iter().map(|flag| flag.arg().global(true)))
        .args(LEADING.iter().map(Passed::arg))
        .mut_arg("control", |arg| arg.hide(true))
        .mut_arg("context", |arg| {
            let arg = arg.help("The kubeconfig context to use").long_help(None);
            arg.help_heading(HEADING)
        });
    // These variables describe another cluster than the one that the kubeconfig selects.
    for id in ["context", "control", "cert", "key", "ca"] {
        command = command.mut_arg(id, |arg| arg.env(None));
    }
    for name in ["setup", "join", "automate", "container", "context", "sendmail", "sidecar", "completion", "man"] {
        command = command.mut_subcommand(name, |subcommand| subcommand.hide(true));
    }
    help::grouped(command)
}

fn read(matches: &ArgMatches) -> Result<(Cli, Flags), clap::Error> {
    let mut cli = Cli::from_arg_matches(matches)?;
    let mut kubectl = Vec::new();
    for flag in GLOBAL.iter().chain(&LEADING) {
        let values = matches.get_many::<String>(flag.help).into_iter().flatten();
        kubectl.extend(values.map(|value| format!("--{}={value}", flag.long)));
    }
    kubectl.extend(cli.context.take().map(|name| format!("--context={name}")));
    let flags = Flags { kubectl, relay_cluster: matches.get_one(RELAY_CLUSTER).cloned() };
    Ok((cli, flags))
}

/// Parses the arguments, of which the first is the program's name.
pub(crate) fn parse(args: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<(Cli, Flags), clap::Error> {
    read(&command().try_get_matches_from(args)?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{super::needs_cluster, *};

    fn parsed(line: &str) -> (Cli, Flags) {
        parse(format!("kubectl-sealane {line}").split(' ')).unwrap()
    }

    #[test]
    fn no_flag_of_kubectl_clashes_with_one_of_a_command() {
        command().debug_assert();
    }

    #[test]
    fn the_help_has_the_flags_of_kubectl_and_no_commands_for_this_machine() {
        let text = command().render_help().to_string();
        for part in ["kubectl sealane [OPTIONS]", "\nOperate:", "\nKubernetes:"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        for part in ["\n  setup ", "\nReference:"] {
            assert!(!text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn the_flags_of_kubectl_are_passed_on_and_those_of_a_command_are_not() {
        let line = "--user=me -n mail policy explain --user app --from a@b.example --to c@d.example \
            --context prod --as-group a --as-group b --relaycluster mx";
        let (cli, flags) = parsed(line);
        let expected = "--namespace=mail --as-group=a --as-group=b --user=me --context=prod";
        assert_eq!(flags.kubectl.join(" "), expected);
        assert_eq!(flags.relay_cluster.as_deref(), Some("mx"));
        assert_eq!(cli.context, None, "it is no context of sealane");
    }

    #[test]
    fn the_environment_selects_neither_a_cluster_nor_an_identity() {
        let command = command();
        let variables: Vec<_> = command.get_arguments().filter_map(Arg::get_env).collect();
        assert_eq!(variables, ["SEALANE_OUTPUT"]);
    }

    #[test]
    fn offline_commands_need_no_cluster() {
        for line in ["policy verifier", "policy lint a", "backup inspect a"] {
            assert!(!needs_cluster(&parsed(line).0.command), "{line}");
        }
        assert!(!needs_cluster(&parsed("console --config a").0.command));
        assert!(needs_cluster(&parsed("console").0.command));
        for line in ["queue list", "policy get", "backup create --out a"] {
            assert!(needs_cluster(&parsed(line).0.command), "{line}");
        }
    }
}
