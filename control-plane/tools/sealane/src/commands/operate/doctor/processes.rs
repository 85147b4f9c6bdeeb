//! Checks this machine's processes: free disk space, readiness and listening ports.
use super::{Finding, fail, ok, warn};
use crate::{
    commands::start::setup::services,
    local_config::{ControlPlaneConfig, Listeners},
};
use sealane_admin_client::text::size;
use sealane_runtime::config::ByteSize;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use tokio::{io::AsyncReadExt, net::TcpStream, time::timeout};

/// Timeout for connecting to a listener and reading its SMTP greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn volume(config: &ControlPlaneConfig) -> Vec<Finding> {
    let subject = "volume";
    let folder = &config.data_dir;
    let path = folder.display();
    vec![match nix::sys::statvfs::statvfs(folder) {
        Ok(found) => space(&path.to_string(), found.blocks_available() * found.fragment_size(), config.disk_reserve),
        Err(e) => fail(subject, format!("{path}: {e}"), "run this as root, or correct `dataDir`"),
    }]
}

fn space(path: &str, free: u64, reserve: ByteSize) -> Finding {
    // With a quarter more than its reserve, a node is about to refuse new mail.
    let min_free = reserve.0.saturating_add(reserve.0 / 4);
    let text = format!("{path}: {} free", size(free));
    let help = "enlarge it: below `diskReserve` the node takes no new mail";
    if free < min_free {
        fail("volume", text, help)
    } else if free / 4 < min_free {
        warn("volume", text, help)
    } else {
        ok("volume", text)
    }
}

pub(super) async fn readiness(name: &str, metrics: Option<SocketAddr>) -> Vec<Finding> {
    let Some(address) = metrics else {
        return Vec::new();
    };
    let unit = format!("read: journalctl -u sealane-{name} -n 50");
    vec![match services::readiness(connect_address(address)).await {
        Ok((true, _)) => ok(name, "ready"),
        Ok((false, response)) => fail(name, response, unit),
        Err(e) => {
            fail(name, format!("does not run: {e:#}"), format!("systemctl start sealane-{name}; if it ends, {unit}"))
        }
    }]
}

/// Returns the address to connect to for a listen address, replacing a wildcard address with
/// loopback.
pub(crate) fn connect_address(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(match address.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    address
}

pub(super) async fn ports(listeners: &Listeners) -> Vec<Finding> {
    let mut all = Vec::new();
    for (name, address, greets) in [
        ("mx", listeners.mx, true),
        ("submission", listeners.submission, true),
        ("submissions", listeners.submissions, false),
        ("smtps-relay", listeners.smtps_relay, false),
        ("https", listeners.https, false),
    ] {
        let Some(address) = address else { continue };
        let subject = format!("port {}", address.port());
        let asked = timeout(GREETING_TIMEOUT, greeting(connect_address(address), greets)).await;
        all.push(match asked {
            Ok(Ok(())) => ok(&subject, format!("{name} answers on this machine")),
            Ok(Err(e)) => fail(&subject, format!("{name}: {e}"), "is the relay node running?"),
            Err(_) => fail(
                &subject,
                format!("{name}: no greeting within {GREETING_TIMEOUT:?}"),
                "does another program listen there? `ss -ltnp` names it",
            ),
        });
    }
    all
}

async fn greeting(address: SocketAddr, greets: bool) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    if !greets {
        return Ok(());
    }
    let mut code = [0; 3];
    stream.read_exact(&mut code).await?;
    if &code == b"220" {
        return Ok(());
    }
    let response = String::from_utf8_lossy(&code).escape_debug().to_string();
    Err(std::io::Error::other(format!("it greets with {response}, not with 220")))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::commands::operate::doctor::Severity;
    use tokio::io::AsyncWriteExt;

    #[test]
    fn a_volume_that_fills_up_is_a_warning_before_it_is_a_failure() {
        assert_eq!(space("/v", 100 << 30, ByteSize(512 << 20)).severity, Severity::Ok);
        assert_eq!(space("/v", 100 << 30, ByteSize(99 << 30)).severity, Severity::Fail);
        assert_eq!(space("/v", 2 << 30, ByteSize(512 << 20)).severity, Severity::Warn);
        assert_eq!(space("/v", 100 << 20, ByteSize(512 << 20)).severity, Severity::Fail);
    }

    #[tokio::test]
    async fn a_listener_must_send_an_smtp_greeting() {
        let mut found = Vec::new();
        for greeting in ["220 mx.example ESMTP\r\n", "SSH-2.0-x\r\n"] {
            let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = server.local_addr().unwrap();
            let greets = async {
                let (mut peer, _) = server.accept().await.unwrap();
                peer.write_all(greeting.as_bytes()).await.unwrap();
            };
            let listeners = Listeners { mx: Some(address), ..Listeners::default() };
            let (seen, ()) = tokio::join!(ports(&listeners), greets);
            found.extend(seen);
        }
        assert_eq!(found[0].severity, Severity::Ok);
        assert!(found[1].text.contains("greets with SSH"), "{found:?}");
    }
}
