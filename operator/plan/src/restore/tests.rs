use super::{
    VolumeContents::{Empty, InUse, PartlyRestored, Unknown},
    *,
};
use crate::{
    build::{self, Apis, BuildInput},
    conditions, validate,
};
use serde_json::{Value, json};

/// A RelayCluster with a restore, and what the operator observes of it.
struct World {
    resource: Value,
    has_relays: bool,
    contents: VolumeContents,
    runs: JobRuns,
}

fn input(cluster: &ValidCluster) -> BuildInput<'_> {
    BuildInput {
        cluster,
        control_replicas: 3,
        ordinals: 3,
        storage: "10Gi",
        relay_image: "i",
        bootstrapped: true,
        encrypted: true,
        token_issuer: None,
        apis: Apis { pod_monitor: false, cert_manager: true },
    }
}

impl World {
    fn new(contents: VolumeContents) -> Self {
        let passphrase = json!({"name": "backup", "key": "passphrase"});
        let resource = json!({
            "metadata": {"name": "mail", "namespace": "ns", "uid": "u-1"},
            "spec": {
                "image": "i",
                "relay": {"hostname": "mx.example.org", "certificate": {"secretName": "mx"}},
                "certificates": {"issuer": "CertManager", "certManager": {"issuerRef": {"name": "ca"}}},
                "backup": {"schedule": "@daily", "claimName": "b", "passphraseSecretRef": passphrase},
                "restore": {"backup": "a.sealane", "claimName": "b", "passphraseSecretRef": passphrase},
            },
        });
        Self { resource, has_relays: false, contents, runs: JobRuns::default() }
    }

    /// Returns a world in which the Job has just been created.
    fn started(contents: VolumeContents) -> Self {
        let mut w = Self::new(contents);
        assert_eq!(w.pass(), "Restoring Restoring", "the phase is stored first");
        assert_eq!(w.pass(), "Restoring Restoring, created");
        w
    }

    fn cluster(&self) -> ValidCluster {
        validate(&serde_json::from_value(self.resource.clone()).unwrap()).unwrap()
    }

    fn is_blocked(&self) -> bool {
        blocks_policies(&self.cluster(), self.has_relays)
    }

    fn end_job(&mut self, type_: &str) {
        let status = json!({"conditions": [{"type": type_, "status": "True"}]});
        self.runs.jobs[0].status = serde_json::from_value(status).unwrap();
    }

    /// Carries out one decision. Returns its phase, its reason and its action.
    fn pass(&mut self) -> String {
        let cluster = self.cluster();
        let runs = self.runs.clone();
        let wanted = build::restore_job(&input(&cluster));
        let (progress, action) = decide(&RestoreInput {
            cluster: &cluster,
            has_relays: self.has_relays,
            contents: self.contents,
            can_start: self.contents != Unknown,
            wanted: wanted.as_ref(),
            runs: &runs,
            now: Timestamp::UNIX_EPOCH,
        });
        let stored = progress.as_ref().map(|p| json!({"phase": p.phase}));
        self.resource["status"] = json!({"restore": stored});
        let (jobs, done) = match action {
            None => (runs.jobs.clone(), ""),
            Some(JobAction::Create(job)) => (vec![job.clone()], ", created"),
            Some(JobAction::Delete(_)) => (Vec::new(), ", deleted"),
        };
        self.runs.jobs = jobs;
        let state = progress.map(|p| format!("{:?} {}", p.phase, p.condition.reason));
        format!("{}{done}", state.as_deref().unwrap_or("none"))
    }
}

#[test]
fn a_backup_is_restored_once_however_long_it_stays_in_the_spec() {
    let mut w = World::started(Empty);
    w.contents = InUse;
    assert_eq!(w.pass(), "Restoring Restoring");
    w.end_job("Complete");
    assert!(w.is_blocked(), "until the success is stored");
    assert_eq!(w.pass(), "Completed Ready");
    assert!(!w.is_blocked());
    w.has_relays = true;
    w.contents = Unknown;
    w.resource["spec"]["restore"]["backup"] = json!("other.sealane");
    let finished = std::mem::take(&mut w.runs);
    assert_eq!(w.pass(), "Completed Ready");
    w.runs = finished;
    w.resource["spec"]["restore"].take();
    assert_eq!(w.pass(), "none, deleted");
}

#[test]
fn a_failed_job_runs_again_when_the_spec_is_corrected_or_the_job_is_deleted() {
    let mut w = World::started(Empty);
    w.end_job("Failed");
    assert_eq!(w.pass(), "Restoring RestoreFailed");
    assert!(w.is_blocked());
    w.resource["spec"]["restore"]["passphraseSecretRef"]["key"] = json!("old");
    assert_eq!(w.pass(), "Restoring Restoring, deleted");
    assert_eq!(w.pass(), "Restoring Restoring, created");
    w.runs.jobs.clear();
    w.contents = Unknown;
    assert_eq!(w.pass(), "Restoring Restoring");
    w.contents = PartlyRestored;
    assert_eq!(w.pass(), "Restoring Restoring, created");
}

#[test]
fn a_running_cluster_ignores_a_restore_even_without_a_quorum() {
    for contents in [Unknown, Empty, PartlyRestored, InUse] {
        let mut w = World::new(contents);
        w.has_relays = true;
        assert!(!w.is_blocked());
        assert_eq!(w.pass(), "Skipped NotEmpty");
        assert_eq!(w.pass(), "Skipped NotEmpty");
    }
}

#[test]
fn adopted_volumes_are_left_alone_unless_their_restore_is_unfinished() {
    let mut w = World::new(Unknown);
    assert!(w.is_blocked());
    assert_eq!(w.pass(), "Pending Restoring");
    w.contents = InUse;
    assert_eq!(w.pass(), "Skipped NotEmpty");
    assert!(!w.is_blocked());

    let mut w = World::started(PartlyRestored);
    w.end_job("Complete");
    w.resource["metadata"]["uid"] = json!("u-2");
    assert_eq!(w.pass(), "Restoring Restoring, created", "not its own Job");
}

#[test]
fn a_restore_can_be_cancelled_only_before_it_has_written_anything() {
    for (contents, end) in [(Empty, "none"), (PartlyRestored, "Pending RestoreFailed")] {
        let mut w = World::started(Empty);
        let restore = w.resource["spec"]["restore"].take();
        assert_eq!(w.pass(), "Restoring Restoring, deleted");
        assert_eq!(w.pass(), "Pending Restoring");
        w.contents = contents;
        w.pass();
        assert_eq!(w.pass(), end);
        assert_eq!(w.is_blocked(), contents == PartlyRestored);
        w.resource["spec"]["restore"] = restore;
        w.pass();
        assert_eq!(w.pass(), "Restoring Restoring, created");
    }
}

#[test]
fn relay_nodes_do_not_start_with_the_backups_policy_while_there_is_another() {
    let mut w = World::started(Empty);
    w.end_job("Complete");
    w.pass();
    let is_blocked = |synced, has_relays| {
        let synced = wanted(condition::POLICY_SYNCED, synced, reason::PENDING, "");
        let stored = conditions::update(&[], &[synced], 1, Timestamp::UNIX_EPOCH);
        blocks_clients(&w.cluster(), has_relays, &stored)
    };
    assert!(is_blocked(Some(false), false) && !is_blocked(Some(false), true));
    assert!(!is_blocked(Some(true), false) && !is_blocked(None, false));
}

#[test]
fn the_job_has_an_identity_and_network_access_only_while_it_may_run() {
    let mentions = |w: &World| -> Vec<String> {
        build::build(&input(&w.cluster()))
            .objects()
            .into_iter()
            .filter(|o| json!(o).to_string().contains("restore"))
            .map(|o| format!("{}/{}", o.types.as_ref().unwrap().kind, o.name_any()))
            .collect()
    };
    assert!(mentions(&World::new(Empty)).is_empty());
    let mut w = World::started(Empty);
    let expected = [
        "ServiceAccount/mail-restore",
        "NetworkPolicy/mail-control",
        "NetworkPolicy/mail-restore",
        "Certificate/mail-restore-issued",
    ];
    assert_eq!(mentions(&w), expected);
    w.end_job("Complete");
    w.pass();
    assert!(mentions(&w).is_empty());
}

#[test]
fn the_job_of_a_restore_from_s3() {
    let mut w = World::new(Empty);
    let restore = &mut w.resource["spec"]["restore"];
    restore["claimName"].take();
    restore["hold"] = json!("not checked yet");
    restore["s3"] = json!({
        "url": "s3://backups/mail/", "region": "eu-central-1", "endpoint": "https://s3.example.net:8333",
        "caSecret": "s3-ca", "credentialsSecretRef": {"name": "s3"},
    });
    w.pass();
    w.pass();
    insta::assert_snapshot!("job", serde_saphyr::to_string(&w.runs.jobs[0]).unwrap());
}
