//! Checks that the image's root file system has everything that its programs need, and nothing
//! else.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use sealane_kubernetes_tests::assets;
use sealane_kubernetes_tests::manifests::{items, text};
use sealane_tests::tools;
use serde_json::Value;

fn files(folder: &Path, out: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() && !path.is_symlink() {
            files(&path, out);
        } else {
            out.push(path);
        }
    }
}

/// A Dockerfile cannot read its settings from a file, so it repeats those of `.ci/image`.
fn assert_matches_dockerfile(config: &Value) {
    let dockerfile = fs::read_to_string(assets::clone().unwrap().join("Dockerfile")).unwrap();
    let label = |name| &config["Labels"][format!("org.opencontainers.image.{name}")];
    for setting in [
        format!("USER {}\n", text(config, "/User")),
        format!("ENV {}\n", text(config, "/Env/0")),
        format!("CMD {}\n", config["Cmd"]).replace(',', ", "),
        format!("CMD {}\n", Value::from(&config["Healthcheck"]["Test"].as_array().unwrap()[1..])).replace(',', ", "),
        format!("ARG VERSION={}\n", text(label("version"), "")),
        format!("title={}", label("title")),
        format!("description={}", label("description")),
        format!("licenses={}", label("licenses")),
    ] {
        assert!(dockerfile.contains(&setting), "{setting}");
    }
}

/// Makes the image, reads it with skopeo, which verifies every digest, and unpacks it into `out`.
fn unpack_image(folder: &Path, out: &Path) {
    let run = |command: &mut Command| tools::run(command.current_dir(folder)).unwrap().stdout;
    let script = assets::clone().unwrap().join(".ci/image");
    run(Command::new(script).arg(tools::folder().unwrap()).arg("."));
    run(Command::new(folder.join("kubectl-sealane")).arg("--version"));
    run(Command::new("skopeo").args(["copy", "oci-archive:sealane.tar", "dir:blobs"]));

    let inspect = ["inspect", "--config", "--raw", "docker-archive:sealane.tar"];
    let config: Value = serde_json::from_slice(&run(Command::new("skopeo").args(inspect))).unwrap();
    assert_eq!(text(&config, "/config/User"), "65532:65532");
    assert_matches_dockerfile(&config["config"]);
    let layer = text(&config, "/rootfs/diff_ids/0").replace("sha256:", "blobs/");
    fs::create_dir(out).unwrap();
    run(Command::new("tar").args(["-xpf", &layer, "-C"]).arg(out));
}

#[test]
fn the_image_has_what_its_programs_need_and_nothing_else() {
    let root = assets::clone().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("out");
    unpack_image(folder.path(), &out);

    let mut all = Vec::new();
    files(&out, &mut all);
    let mut names = Vec::new();
    for file in &all {
        let name = file.strip_prefix(&out).unwrap().display().to_string();
        let mode = fs::symlink_metadata(file).unwrap().permissions().mode();
        assert_eq!(mode & 0o6000, 0, "{name} changes its user or group");
        let allowed = ["usr/local/bin/", "lib/", "lib64/", "usr/lib/", "etc/", "usr/share/doc/sealane/"];
        assert!(allowed.iter().any(|place| name.starts_with(place)), "{name}");
        names.push(name);
    }
    assert!(!names.iter().any(|n| n.ends_with("/sh") || n.ends_with("/bash") || n.contains("busybox")), "{names:?}");
    assert!(names.iter().any(|n| n.contains("ld-linux")), "no loader: {names:?}");

    let programs = ["control-plane", "relay-node", "operator", "sealane", "kubectl-sealane", "sealane-probe"];
    let there = names.iter().filter(|n| n.starts_with("usr/local/bin/")).count();
    assert_eq!(there, programs.len(), "{names:?}");
    if fs::metadata("/proc/self").unwrap().uid() == 0 {
        for program in programs {
            let mut alone = Command::new("/usr/sbin/chroot");
            alone.arg("--userspec=65532:65532").arg(&out).arg(format!("/usr/local/bin/{program}")).arg("--version");
            let output = tools::run(&mut alone).unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains(env!("CARGO_PKG_VERSION")), "{output:?}");
        }
    } else {
        eprintln!("not root: the programs were not run in it");
    }

    let list = fs::read_to_string(out.join("usr/share/doc/sealane/sbom.cdx.json")).unwrap();
    assert!(!list.contains(root.to_str().unwrap()), "a path of this machine");
    let list: Value = serde_json::from_str(&list).unwrap();
    assert_eq!(text(&list, "/bomFormat"), "CycloneDX");
    let of = |purl: &str| items(&list, "/components").filter(|c| text(c, "/purl").starts_with(purl)).count();
    assert!(of("pkg:cargo/") > 200, "{} crates", of("pkg:cargo/"));
    assert!(of("pkg:deb/debian/libc6@") == 1, "libc is not named");
    for loaded_later in ["libunbound8", "libnettle8"] {
        let purl = format!("pkg:deb/debian/{loaded_later}@");
        assert_eq!(of(&purl), 1, "{loaded_later} is not in the image");
    }
    for wanted in ["tokio", "rustls", "openraft", "librocksdb-sys"] {
        let found = items(&list, "/components").find(|c| text(c, "/name") == wanted);
        let found = found.unwrap_or_else(|| panic!("{wanted} is not named"));
        assert!(items(found, "/hashes").next().is_some() && items(found, "/licenses").next().is_some(), "{found}");
    }
}
