use super::*;
use crate::blocking;
use nix::sys::{
    resource::{Resource, setrlimit},
    signal::Signal,
};
use std::{env, os::unix::process::ExitStatusExt, pin::pin, process::Command};
use tokio::task::yield_now;

/// The environment variable that tells a child process where to panic.
const CASE: &str = "SEALANE_TEST_PANIC";

fn fail() {
    panic!("on purpose");
}

async fn fail_later() {
    yield_now().await;
    fail();
}

async fn run_case(case: &str) {
    let scope = Scope::Delivery;
    let result = match case {
        "closure" => contain_sync(scope, fail),
        "future" => contain(scope, pin!(fail_later())).await,
        "blocking" => contain(scope, pin!(blocking::run(fail))).await.map(drop),
        "in place" => contain_sync(scope, || blocking::in_place(fail)),
        "no scope" => return fail(),
        "blocking without a scope" => return drop(blocking::run(fail).await),
        "spawned in a scope" => {
            let spawning = pin!(async { tokio::spawn(fail_later()).await });
            return drop(contain(scope, spawning).await);
        }
        "beside a waiting scope" => {
            let waiting = contain(scope, std::future::pending::<()>());
            let _ = tokio::join!(waiting, fail_later());
            return;
        }
        "after a contained panic" => {
            let _ = contain_sync(scope, fail);
            return fail();
        }
        _ => return,
    };
    assert_eq!(result, Err(Panicked));
    let mut registry = Registry::default();
    let mut text = String::new();
    register(&mut registry);
    prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
    assert!(text.contains("sealane_contained_panics_total{scope=\"delivery\"} 1\n"));
    assert!(text.contains("sealane_contained_panics_total{scope=\"report\"} 0\n"));
}

/// The hook belongs to the process, so each case runs in a child.
#[test]
fn a_panic_aborts_the_process_unless_it_is_contained() {
    if let Ok(case) = env::var(CASE) {
        setrlimit(Resource::RLIMIT_CORE, 0, 0).unwrap();
        abort_unless_contained();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        return runtime.block_on(run_case(&case));
    }
    let name = "panics::tests::a_panic_aborts_the_process_unless_it_is_contained";
    for (case, aborts) in [
        ("closure", false),
        ("future", false),
        ("blocking", false),
        ("in place", false),
        ("no scope", true),
        ("blocking without a scope", true),
        ("spawned in a scope", true),
        ("beside a waiting scope", true),
        ("after a contained panic", true),
    ] {
        let mut child = Command::new(env::current_exe().unwrap());
        child.args([name, "--exact", "--nocapture"]).env(CASE, case);
        let output = child.output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("on purpose"), "{case}: {stderr}");
        let signal = aborts.then_some(Signal::SIGABRT as i32);
        assert_eq!(output.status.signal(), signal, "{case}: {stderr}");
        assert_eq!(output.status.success(), !aborts, "{case}: {stderr}");
    }
}
