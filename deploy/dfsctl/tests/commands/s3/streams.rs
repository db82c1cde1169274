//! Replicates a prefix of a bucket. A put of an object makes a new file.
use super::wire::Client;
use crate::system::System;

const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag></TagSet></Tagging>";
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Filter></Filter><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

/// Two systems that both have the object `in/k` with the bytes `old`.
struct Pair {
    source: System,
    target: System,
    at_source: Client,
    at_target: Client,
}

impl Pair {
    fn with_stream(top: &str) -> Pair {
        let ((source, at_source), (target, at_target)) = (Client::up(), Client::up());
        let address = target.ok(["dev", "up", "-o", "name"]);
        source.ok(["profile", "add", "other", address.trim()]);
        at_source.ok("PUT /my-bucket/in/k", "old");
        target.ok(["mkdir", "-p", top]);
        source.ok(format!("repl create stream s {top} other:{top} --two-way --paused").split(' '));
        let pair = Pair {
            source,
            target,
            at_source,
            at_target,
        };
        pair.send();
        pair
    }

    fn send(&self) {
        self.source.ok(["repl", "run", "s", "--until-idle"]);
    }

    fn lock_new_objects_of_target(&self) {
        self.at_target.ok("PUT /my-bucket?versioning=", VERSIONING);
        self.at_target
            .ok("PUT /my-bucket?object-lock=", super::locks::RULE);
    }

    /// Counts the warnings with these words in a dry run of a new stream.
    fn warnings(&self, arguments: &str, words: &str) -> usize {
        let line = format!("repl create stream t {arguments} --paused --dry-run");
        let tried = self.source.run(line.split(' '));
        assert_eq!(tried.code, 0, "{}", tried.stderr);
        tried.stderr.matches(words).count()
    }

    /// The bucket of the target must have object lock, and no stream may exist.
    fn assert_warnings(&self) {
        let (whole, inside) = ("/my-bucket other:/my-bucket", "inside a bucket");
        self.at_source.ok("PUT /fresh", "");
        self.source
            .steps("chmod 755 /my-bucket; mkdir -p /fresh/p /plain/p /hidden/p /hidden/.s3");
        self.target
            .steps("chmod 755 /my-bucket; mkdir -p /my-bucket/p /plain/p");
        for (arguments, prefixes, locks) in [
            (whole, 0, 1),
            ("/ other:/", 0, 1),
            ("/plain/p other:/plain/p", 0, 0),
            ("/my-bucket/in other:/my-bucket/p", 2, 1),
            ("/fresh/p other:/plain", 1, 0),
            ("/hidden/p other:/plain", 1, 0),
        ] {
            let counts = [inside, "has object lock"].map(|it| self.warnings(arguments, it));
            assert_eq!(counts, [prefixes, locks], "{arguments}");
        }
        let (two_way, rules) = (format!("{whole} --two-way"), "both have lifecycle rules");
        for (client, count) in [(&self.at_source, 0), (&self.at_target, 1)] {
            client.ok("PUT /my-bucket?lifecycle=", LIFECYCLE);
            assert_eq!(self.warnings(&two_way, rules), count);
        }
        assert_eq!(self.warnings("/ other:/ --two-way", rules), 1);
        assert_eq!(self.warnings(whole, rules), 0);
        self.assert_differences_are_named(&two_way);
    }

    /// Only the bucket of the target must have versioning.
    fn assert_differences_are_named(&self, whole: &str) {
        let counts = |arguments| {
            ["has versioning, but", "belongs to uid"].map(|it| self.warnings(arguments, it))
        };
        assert_eq!([whole, "/ other:/"].map(counts), [[1, 0], [1, 0]]);
        self.at_source.ok("PUT /my-bucket?versioning=", VERSIONING);
        self.target.steps("chown 7777 /my-bucket");
        assert_eq!([whole, "/ other:/"].map(counts), [[0, 1], [0, 1]]);
        assert_eq!(counts("/my-bucket/in other:/my-bucket/p"), [0, 0]);
    }

    /// Sends the waiting changes, and checks that both systems have this closed file.
    fn assert_closed(&self, path: &str, bytes: &str) {
        self.send();
        for system in [&self.source, &self.target] {
            assert_eq!(system.ok(["cat", path]), bytes);
            let listed = system.ok(["ls", "-l", path]);
            assert!(listed.contains("rw-------"), "{listed}");
        }
    }
}

#[test]
fn an_object_arrives_with_its_etag_its_metadata_and_its_tags() {
    let (pair, key) = (Pair::with_stream("/my-bucket"), "/my-bucket/p/q/r");
    let headers = [("content-type", "text/csv"), ("x-amz-meta-a", "1")];
    // This does not fit into a record.
    let bytes = "a,b\n".repeat(100_000);
    let put = pair.at_source.with(&format!("PUT {key}"), &headers, bytes);
    pair.send();
    pair.at_target.ok(&format!("PUT {key}?tagging="), TAGS);
    pair.send();
    for client in [&pair.at_source, &pair.at_target] {
        let got = client.ok(&format!("GET {key}"), "");
        for (name, value) in headers.into_iter().chain([("etag", put.header("etag"))]) {
            assert_eq!(got.header(name), value);
        }
        let tags = client.ok(&format!("GET {key}?tagging="), "");
        assert_eq!(tags.all("Value"), ["1"]);
        assert_eq!(
            client.ok("GET /my-bucket", "").all("Key"),
            ["in/k", "p/q/r"]
        );
    }
}

#[test]
fn tags_and_modes_undo_no_other_change() {
    let (pair, path) = (Pair::with_stream("/my-bucket"), "/my-bucket/in/k");
    pair.source.ok(["chmod", "600", path]);
    pair.at_target.ok("PUT /my-bucket/in/k?tagging=", TAGS);
    pair.assert_closed(path, "old");

    pair.at_source.ok("PUT /my-bucket/in/k", "new");
    pair.target.ok(["chmod", "600", path]);
    pair.assert_closed(path, "new");

    pair.at_source.ok("DELETE /my-bucket/in/k", "");
    pair.at_target.ok("PUT /my-bucket/in/k?tagging=", TAGS);
    pair.send();
    for system in [&pair.source, &pair.target] {
        system.refused(3, ["stat", path]);
    }

    // The report of a conflict shows the exact name.
    for (system, bytes) in [(&pair.source, "1"), (&pair.target, "2")] {
        system.write("local", bytes);
        system.ok(["put", "local", "/my-bucket/a\nb"]);
    }
    let said = pair.source.run(["repl", "run", "s", "--until-idle"]).stderr;
    assert!(said.contains(r"version is /my-bucket/a\nb@"), "{said}");
}

#[test]
fn an_object_that_leaves_a_closed_directory_is_closed_in_both_clusters() {
    let pair = Pair::with_stream("/my-bucket");
    pair.source.ok(["chmod", "700", "/my-bucket/in"]);
    pair.send();
    pair.at_source.ok("PUT /my-bucket/in/k/longer", "");
    pair.assert_closed("/my-bucket/.s3/keys/in%2Fk", "old");
}

#[test]
fn a_prefix_keeps_its_objects_and_names_those_that_are_not_sent() {
    let pair = Pair::with_stream("/my-bucket/in");
    pair.target.ok("quota set /my-bucket --bytes 5".split(' '));
    pair.at_source.ok("PUT /my-bucket/in/k", "too large");
    pair.source
        .refused(10, ["repl", "run", "s", "-q", "--until-idle"]);
    assert_eq!(pair.at_target.ok("GET /my-bucket/in/k", "").text(), "old");

    pair.at_source.ok("DELETE /my-bucket/in/k", "");
    pair.at_source.ok("PUT /my-bucket/in/next", "next");
    pair.send();
    assert_eq!(pair.target.ok(["ls", "/my-bucket/in"]), "next\n");

    let before = pair.source.json("repl get s")["conflicts"].as_u64();
    let long = format!("in/{}", "x".repeat(300));
    for key in [
        "in/next/deeper",
        "in//a",
        "in.other//a",
        "inner//a",
        long.as_str(),
    ] {
        pair.at_source.ok(&format!("PUT /my-bucket/{key}"), "");
    }
    pair.send();
    let listed = pair.target.ok(["ls", "/my-bucket/in"]);
    assert!(listed.contains("next.conflict-"), "{listed}");
    let unsent = ["in//a", "in/next", long.as_str()].map(|key| format!("/my-bucket/{key}"));
    let shown = pair.source.json("repl get s");
    assert_eq!(shown["unsent_objects"], serde_json::json!(unsent));
    assert_eq!(shown["conflicts"], before.expect("a number") + 3);
    let shown = pair.source.ok(["repl", "get", "s"]);
    assert!(shown.contains("NOT SENT  /my-bucket/in//a, "), "{shown}");
}

#[test]
fn a_locked_object_gets_the_tags_of_its_copy_and_keeps_its_lock() {
    let pair = Pair::with_stream("/my-bucket");
    pair.lock_new_objects_of_target();
    pair.at_target.ok("PUT /my-bucket/held", "kept");
    pair.send();
    pair.at_source.ok("PUT /my-bucket/held?tagging=", TAGS);
    pair.send();
    let tags = pair.at_target.ok("GET /my-bucket/held?tagging=", "");
    assert_eq!(tags.all("Value"), ["1"]);
    pair.target.refused(5, ["rm", "/my-bucket/held"]);
    pair.source.ok(["rm", "/my-bucket/held"]);

    pair.source.steps("repl delete s");
    pair.assert_warnings();
}

#[test]
fn versions_and_markers_arrive_above_a_locked_version() {
    let pair = Pair::with_stream("/my-bucket");
    pair.lock_new_objects_of_target();
    pair.at_source.ok("PUT /my-bucket?versioning=", VERSIONING);
    let (source, target) = (&pair.at_source, &pair.at_target);
    let id_of = |line: &str, client: &Client, bytes| {
        let id = client.ok(line, bytes).header("x-amz-version-id").to_owned();
        pair.send();
        id
    };
    // The last key cannot be at its path.
    for key in ["held", "p/q/held", "p//held"].map(|it| format!("/my-bucket/{it}")) {
        let [put, get, delete] = ["PUT", "GET", "DELETE"].map(|it| format!("{it} {key}"));
        let locked = id_of(&put, target, "kept");
        let assert_locked = || {
            let version = format!("{key}?versionId={locked}");
            assert_eq!(target.ok(&format!("GET {version}"), "").text(), "kept");
            assert_eq!(
                target.ask(&format!("DELETE {version}")).error(),
                "403 AccessDenied"
            );
        };
        let newer = id_of(&put, source, "new");
        assert_eq!(target.ok(&get, "").text(), "new");
        assert_locked();
        id_of(&format!("{delete}?versionId={newer}"), source, "");
        let marker = id_of(&delete, source, "");
        assert_eq!(target.ask(&get).error(), "404 NoSuchKey");
        assert_locked();
        id_of(&format!("{delete}?versionId={marker}"), source, "");
        assert_eq!(target.ok(&get, "").text(), "kept");
        assert_locked();
    }
}

/// The deletion of the marker removes `.s3` in the source, while the locked version enters that of the target.
#[test]
fn a_put_above_a_locked_version_meets_the_deletion_of_a_marker() {
    for key in ["/my-bucket/held", "/my-bucket/p/q/held"] {
        let pair = Pair::with_stream("/my-bucket");
        pair.lock_new_objects_of_target();
        let (source, target) = (&pair.at_source, &pair.at_target);
        source.ok("PUT /my-bucket?versioning=", VERSIONING);
        target.ok(&format!("PUT {key}"), "kept");
        pair.send();
        let marker = source.ok(&format!("DELETE {key}"), "");
        pair.send();
        let marker = marker.header("x-amz-version-id");
        source.ok(&format!("DELETE {key}?versionId={marker}"), "");
        target.ok(&format!("PUT {key}"), "new");
        pair.send();
        let [here, there] = [source, target].map(|client| {
            assert_eq!(client.ok(&format!("GET {key}"), "").text(), "new");
            let listed = client.ok("GET /my-bucket?versions=", "");
            [listed.all("Key"), listed.all("VersionId")]
        });
        assert_eq!(here, there);
        assert_eq!(here[0].len(), 3, "in/k and two versions: {here:?}");
    }
}

#[test]
fn a_stream_goes_on_when_a_refused_name_is_taken_back() {
    let pair = Pair::with_stream("/my-bucket");
    let run = ["repl", "run", "s", "-q", "--until-idle"];
    pair.target.steps("config set directory_entries_max 1");
    pair.source.steps("touch /my-bucket/in/second");
    pair.source.refused(11, run);
    pair.source.steps("rm /my-bucket/in/second");
    pair.send();

    pair.target.steps("config set directory_entries_max 100");
    pair.lock_new_objects_of_target();
    pair.at_target.ok("PUT /my-bucket/held", "kept");
    pair.send();
    pair.source.steps("mv /my-bucket/held /my-bucket/moved");
    pair.source.refused(5, run); // `resume` waits only for a change that was refused before
    let said = pair.source.refused(5, ["repl", "resume", "s"]);
    assert!(!said.contains("--peer-ca"), "{said}");
    pair.source
        .steps("repl pause s; mv /my-bucket/moved /my-bucket/held");
    pair.send();
}

#[test]
fn versioning_that_is_enabled_later_at_one_end_is_named() {
    let pair = Pair::with_stream("/my-bucket");
    let warns = || {
        let shown = pair.source.run(["repl", "get", "s"]);
        assert_eq!(shown.code, 0, "{}", shown.stderr);
        shown
            .stderr
            .contains("has versioning, but other:/my-bucket does not")
    };
    assert!(!warns());
    pair.at_source.ok("PUT /my-bucket?versioning=", VERSIONING);
    assert!(warns());
    pair.at_target.ok("PUT /my-bucket?versioning=", VERSIONING);
    assert!(!warns());
    pair.target.steps("dev down");
    assert!(!warns());
}
