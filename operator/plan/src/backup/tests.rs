use super::*;
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use serde_json::{Value, json};

fn at(time: &str) -> String {
    format!("2026-01-01T{time}:00Z")
}

/// Returns a Job that was created at 03:00. `end` is its final condition: type, reason and time.
fn job(name: &str, end: Option<(&str, &str, &str)>) -> Job {
    let conditions = end.map(|(type_, reason, time)| {
        json!([{
            "type": type_,
            "status": "True",
            "reason": reason,
            "message": "of the Job",
            "lastTransitionTime": at(time),
        }])
    });
    let metadata = json!({"name": name, "uid": name, "creationTimestamp": at("03:00")});
    serde_json::from_value(json!({"metadata": metadata, "status": {"conditions": conditions}})).unwrap()
}

fn pod(job: &str, created: &str, status: &Value) -> Pod {
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": job, "uid": job});
    let metadata = json!({"name": "p", "ownerReferences": [owner], "creationTimestamp": at(created)});
    serde_json::from_value(json!({"metadata": metadata, "status": status})).unwrap()
}

fn ended(terminated: &Value) -> Value {
    json!({"phase": "Failed", "containerStatuses": [{"name": "backup", "state": {"terminated": terminated}}]})
}

/// Updates `status` with what is seen at `now`, and returns the condition as one line.
fn look(status: &mut BackupStatus, jobs: Vec<Job>, pods: Vec<Pod>, now: &str) -> String {
    let runs = JobRuns { jobs, pods };
    *status = runs.backup_status(status);
    let c = runs.backup_condition(status, at(now).parse().unwrap());
    format!("{:?} {}: {}", c.status, c.reason, c.message)
}

#[test]
fn the_condition_follows_the_last_outcome_and_outlives_the_jobs() {
    let status = &mut BackupStatus::default();
    assert_eq!(look(status, vec![job("a", None)], vec![], "03:01"), "None NoBackupYet: no backup has succeeded yet");
    let a = job("a", Some(("Complete", "", "03:02")));
    let success = "the last successful backup finished at 2026-01-01T03:02:00Z";
    assert_eq!(look(status, vec![a], vec![], "04:00"), format!("Some(true) Ready: {success}"));

    let b = job("b", Some(("Failed", "BackoffLimitExceeded", "04:02")));
    let error = |message: &str| ended(&json!({"exitCode": 1, "message": message}));
    let pods = vec![
        pod("b", "04:01", &error("sealane: No space left on device\n")),
        pod("b", "04:00", &error("an earlier attempt")),
        pod("other", "04:05", &error("another Job")),
    ];
    let failed = format!("Some(false) BackupFailed: Job b: sealane: No space left on device; {success}");
    assert_eq!(look(status, vec![b.clone()], pods, "05:00"), failed);
    assert_eq!(look(status, vec![b.clone()], vec![], "05:00"), failed);
    assert_eq!(look(status, vec![], vec![], "05:00"), failed);

    let c = job("c", Some(("Complete", "", "05:02")));
    assert!(look(status, vec![c, b], vec![], "06:00").starts_with("Some(true) Ready"));
    assert!(status.last_failure.is_some());
}

#[test]
fn a_failure_without_output_has_a_cause_too() {
    let killed = ended(&json!({"exitCode": 137, "reason": "OOMKilled"}));
    let evicted = json!({"phase": "Failed", "message": "The node was low on memory"});
    for (reason, pod_status, expected) in [
        ("BackoffLimitExceeded", Some(killed), "OOMKilled, exit code 137"),
        ("BackoffLimitExceeded", Some(evicted), "low on memory"),
        ("BackoffLimitExceeded", None, "of the Job"),
        ("DeadlineExceeded", None, "backup.timeoutSeconds"),
    ] {
        let jobs = vec![job("a", Some(("Failed", reason, "03:05")))];
        let pods = pod_status.iter().map(|s| pod("a", "03:00", s)).collect();
        let line = look(&mut BackupStatus::default(), jobs, pods, "04:00");
        assert!(line.contains(expected), "{line}");
    }
}

#[test]
fn a_backup_that_cannot_start_is_reported_before_its_deadline() {
    let unscheduled = json!({"type": "PodScheduled", "status": "False", "message": "claim not found"});
    let pending = json!({"phase": "Pending", "conditions": [unscheduled]});
    for (pod_status, now, expected) in [
        (Some(&pending), "03:09", "None NoBackupYet"),
        (Some(&pending), "03:10", "Some(false) PodsStuck: pod p does not start: claim not found"),
        (None, "03:10", "Some(false) PodsStuck: Job a has no pod"),
        (Some(&json!({"phase": "Running"})), "03:50", "None NoBackupYet"),
    ] {
        let pods = pod_status.iter().map(|s| pod("a", "03:00", s)).collect();
        let line = look(&mut BackupStatus::default(), vec![job("a", None)], pods, now);
        assert!(line.starts_with(expected), "{line}");
    }
}
