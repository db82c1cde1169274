//! A command on a tree stays within it, although a directory is replaced by a symlink while it runs.
use crate::system::{Paused, System, until};

#[test]
fn a_symlink_that_appears_is_not_followed() {
    let system = System::up();
    for number in 0..400 {
        system.write(&format!("t/{number}"), "");
    }
    system.write("t/z/key", "");
    system.write("less/z/new", "");
    system.steps("put t /t; mkdir /other; touch /other/key");
    let mode = |path: &str| system.json(&format!("stat {path}"))["mode"].clone();
    let (outside, first) = (system.steps("ls -l /other"), mode("/t/0"));
    let run = |line: &str, has_begun: &dyn Fn() -> bool| {
        let mut running = system.command(line.split(' ')).spawn().expect("it runs");
        until("began", || has_begun().then_some(()));
        let paused = Paused::new(running.id());
        system.steps("mv /t/z /t/y; ln -s /other /t/z");
        drop(paused);
        let ended = running.wait().expect("it ends");
        assert_eq!(system.steps("ls -l /other"), outside, "{line}");
        system.steps("rm /t/z; mv /t/y /t/z");
        ended
    };
    assert!(run("chmod -q -R 777 /t", &|| mode("/t/0") != first).success());
    assert_eq!(mode("/t/z/key"), mode("/t/0"));
    run("sync -q -j 4 --delete -y ./less /t", &|| {
        system.run(["stat", "/t/0"]).code == 3
    });
}
