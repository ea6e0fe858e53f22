//! Commands on a cluster whose disk takes no writes. A replaced directory is refused like a full disk, and needs no mount.

use std::fs;

use crate::program::{Klar, fresh_dir};

#[test]
fn commands_name_the_disk_once_and_do_not_time_out() {
    let klar = Klar::with(&["--port", "0", "--brokers", "1", "--ephemeral"]);
    let files = fresh_dir();
    let file = files.path().join("start.toml");
    let path = file.to_str().unwrap();
    fs::write(&file, "[[topic]]\nname = 'a'\n").unwrap();
    klar.ctl_ok(&["apply", path]);
    fs::write(
        &file,
        "[[topic]]\nname = 'a'\nrecords = [{ value = 'x' }]\n",
    )
    .unwrap();
    let broker = klar.dir().join("broker-1");
    fs::rename(&broker, klar.dir().join("moved")).unwrap();
    fs::create_dir_all(broker.join("__cluster_metadata-0")).unwrap();
    for command in [
        &["topics", "create", "b"][..],
        &["apply", path],
        &["registry", "on", "0"],
    ] {
        let error = String::from_utf8(klar.ctl(command).stderr).unwrap();
        assert!(
            error.contains("KAFKA_STORAGE_ERROR"),
            "{command:?}: {error}"
        );
        assert!(!error.contains("no response"), "{command:?}: {error}");
        assert_eq!(
            error.matches("was deleted or moved").count(),
            1,
            "{command:?}: {error}"
        );
    }
}
