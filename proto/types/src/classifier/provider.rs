//! The providers whose replies have rules of their own.

/// A provider of mailboxes. It is recognised by the name of the host that replied, so it needs no
/// document in the policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Provider {
    /// Gmail and Google Workspace.
    Google,
    /// Outlook.com, including Hotmail.
    Outlook,
    /// Exchange Online.
    Microsoft365,
    /// Yahoo and AOL.
    Yahoo,
}

const HOST_SUFFIXES: [(&str, Provider); 6] = [
    (".google.com", Provider::Google),
    (".googlemail.com", Provider::Google),
    (".olc.protection.outlook.com", Provider::Outlook),
    (".mail.protection.outlook.com", Provider::Microsoft365),
    (".mx.microsoft", Provider::Microsoft365),
    (".yahoodns.net", Provider::Yahoo),
];

impl Provider {
    pub(super) fn of_host(host: &str) -> Option<Self> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        HOST_SUFFIXES.into_iter().find_map(|(suffix, provider)| host.ends_with(suffix).then_some(provider))
    }
}
