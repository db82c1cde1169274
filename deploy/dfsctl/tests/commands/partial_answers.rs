//! Tests that commands do not take the part of a cluster that they can see for all of it.
use crate::encoded::noise;
use crate::host::{Host, live_units};

#[test]
fn a_silent_unit_may_have_history_and_a_scrub() {
    let mut host = Host::new();
    host.units(&["a", "b", "c"]);
    host.until("three units", |status| live_units(status) == 3);
    // The records have these bytes. Two of their three copies are less than the limit.
    for (number, bytes) in noise(1_200_000).chunks(16_000).enumerate() {
        host.system.write(&format!("files/{number}"), bytes);
    }
    host.system.ok(["put", "files", "/files"]);
    let unit = host.unit("c");
    host.stop(&["c"]);
    host.system.ok(["config", "set", "retention_mib", "2"]);
    let said = host
        .system
        .refused(2, ["config", "set", "retention_mib", "1"]);
    assert!(said.contains("delete all but the last"), "{said}");
    for verb in ["watch", "cancel"] {
        let said = host.system.refused(6, ["job", verb, "job/scrub"]);
        assert!(
            said.contains(&format!("{unit} may not have ended")),
            "{said}"
        );
    }
}
