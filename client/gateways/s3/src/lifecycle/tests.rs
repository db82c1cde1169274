//! Tests which rules are accepted, and what they decide.
use super::judge::Judge;
use super::rules::{Calendar, DAY_US, Rule, Rules, Subject};
use crate::details::tags_of_header;
use dfs_wire::v1::{self, ObjectSet};
use s3s::S3Result;

const TAG: &str = "<Tag><Key>a</Key><Value>1</Value></Tag>";
const MARKERS: &str =
    "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
const UPLOADS: &str = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation>\
    </AbortIncompleteMultipartUpload>";

fn parsed(bodies: &[&str]) -> S3Result<Rules> {
    let mut text = "<LifecycleConfiguration>".to_owned();
    for (id, body) in bodies.iter().enumerate() {
        text += &format!("<Rule><ID>r{id}</ID><Status>Enabled</Status>{body}</Rule>");
    }
    Rules::of((text + "</LifecycleConfiguration>").into())
}

fn after(days: i32) -> String {
    format!("<Expiration><Days>{days}</Days></Expiration>")
}

fn earlier(days: i32, kept: i32) -> String {
    format!(
        "<NoncurrentVersionExpiration><NoncurrentDays>{days}</NoncurrentDays>\
         <NewerNoncurrentVersions>{kept}</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
    )
}

/// Judges entries on day 10, one page each. An entry is its key, its number, its day, and `v`, or `m` for a marker,
/// or `c` for a version that was current until day 9.
fn verdicts(rules: &[&str], set: ObjectSet, entries: &[(&str, u64, u64, char)]) -> Vec<String> {
    let rules = parsed(rules).unwrap();
    let mut judge = Judge::new(&rules, Calendar::Real, 10 * DAY_US);
    for (index, (key, number, day, kind)) in entries.iter().copied().enumerate() {
        let object = v1::Object {
            key: key.to_owned(),
            order: number,
            is_latest: index == 0 || entries[index - 1].0 != key,
            info: Some(v1::ObjectInfo {
                version: number,
                is_delete_marker: kind == 'm',
                ..v1::ObjectInfo::default()
            }),
            ..v1::Object::default()
        };
        let page = v1::ObjectPage {
            objects: vec![object],
            ages: vec![v1::ObjectAge {
                created_us: day * DAY_US,
                changed_us: if kind == 'c' { 9 * DAY_US } else { 0 },
                ..v1::ObjectAge::default()
            }],
            next: (index + 1 < entries.len()).then(v1::ObjectPosition::default),
            ..v1::ObjectPage::default()
        };
        judge.page(set, &page, 1);
    }
    let shown = judge.verdicts.iter().map(|verdict| {
        let (key, expire) = (&verdict.key, &verdict.expire);
        let newer: Vec<u64> = expire.newer.iter().map(|it| it.number).collect();
        let number = expire.judged.unwrap().number;
        format!("{:?} {key}{number} {newer:?}", expire.expiry())
    });
    shown.collect()
}

#[test]
fn rules_that_cannot_work_are_refused() {
    let code = |body: &str| parsed(&[body]).unwrap_err().code().as_str().to_owned();
    let noon = "<Expiration><Date>2030-01-01T12:00:00Z</Date></Expiration>";
    let two = format!("<Prefix>a</Prefix><Filter><Prefix>b</Prefix></Filter>{MARKERS}");
    for body in [after(0), after(-1), earlier(1, 101), noon.to_owned(), two] {
        assert_eq!(code(&body), "InvalidArgument", "{body}");
    }
    for action in ["", MARKERS, UPLOADS] {
        let body = format!("<Filter>{TAG}</Filter>{action}");
        assert_eq!(code(&body), "InvalidRequest", "{body}");
    }
    assert_eq!(code("<Expiration></Expiration>"), "MalformedXML");
    // A filter that was skipped would select more objects.
    let unknown = format!("<Filter><Suffix>a</Suffix></Filter>{}", after(1));
    assert_eq!(code(&unknown), "MalformedXML");
}

#[test]
fn an_object_expires_at_midnight_by_the_first_rule_that_selects_it() {
    let narrow = format!(
        "<Filter><And><Prefix>logs/</Prefix>{TAG}<ObjectSizeGreaterThan>5</ObjectSizeGreaterThan>\
         <ObjectSizeLessThan>7</ObjectSizeLessThan></And></Filter>{}",
        after(1)
    );
    let wide = format!("<Prefix>lo</Prefix>{}", after(i32::MAX));
    let rules = parsed(&[&wide, &narrow]).unwrap();
    let expiry = |key: &str, size: u64, tags: &str| {
        let tags = &tags_of_header(Some(tags)).unwrap();
        let expiry = rules.expiry(&Subject { key, size, tags }, 1);
        expiry.map(|(due_us, id)| (due_us, id.to_owned()))
    };
    let never = Some((u64::MAX, "r0".to_owned()));
    assert_eq!(
        expiry("logs/a", 6, "b=2&a=1"),
        Some((2 * DAY_US, "r1".to_owned()))
    );
    for (key, size, tags) in [
        ("logs/a", 5, "a=1"),
        ("logs/a", 7, "a=1"),
        ("logs/a", 6, "a=2"),
        ("low", 6, "a=1"),
    ] {
        assert_eq!(expiry(key, size, tags), never, "{key} {size} {tags}");
    }
    assert_eq!(expiry("other", 6, "a=1"), None);
    assert_eq!(rules.prefixes(Rule::is_for_versions), ["lo"]);
}

#[test]
fn an_earlier_version_ages_from_the_day_on_which_it_was_replaced() {
    let entries = [
        ("a", 3, 9, 'v'),
        ("a", 2, 8, 'v'),
        ("a", 1, 0, 'v'),
        ("b", 4, 8, 'v'),
    ];
    let found = verdicts(&[&earlier(2, 0), &after(2)], ObjectSet::Versions, &entries);
    assert_eq!(found, ["Earlier a1 [2]", "Current b4 []"]);
}

#[test]
fn newer_versions_are_kept_and_markers_do_not_count() {
    let entries = [
        ("a", 5, 0, 'v'),
        ("a", 4, 0, 'm'),
        ("a", 3, 0, 'v'),
        ("a", 2, 0, 'v'),
        ("a", 1, 0, 'v'),
    ];
    let found = verdicts(&[&earlier(1, 2)], ObjectSet::Versions, &entries);
    assert_eq!(found, ["Earlier a1 [5, 3, 2, 2]"]);
}

#[test]
fn a_marker_expires_only_after_all_versions_behind_it() {
    let entries = [
        ("a", 2, 10, 'm'),
        ("a", 1, 0, 'v'),
        ("b", 4, 0, 'm'),
        ("b", 3, 0, 'v'),
    ];
    let found = verdicts(&[&earlier(1, 0), MARKERS], ObjectSet::Versions, &entries);
    assert_eq!(found, ["Earlier b3 [4]", "Marker b4 []"]);
}

#[test]
fn only_rules_for_uploads_end_uploads() {
    let entries = [("a", 1, 8, 'v'), ("a", 2, 9, 'v')];
    let found = verdicts(&[UPLOADS, &after(1)], ObjectSet::Uploads, &entries);
    assert_eq!(found, ["Upload a1 []"]);
}

#[test]
fn a_restored_object_does_not_age_the_version_before_it() {
    let rule = "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>";
    let entries = [("k", 3, 1, 'v'), ("k", 2, 2, 'c'), ("k", 1, 1, 'v')];
    assert_eq!(
        verdicts(&[rule], ObjectSet::Versions, &entries),
        ["Earlier k1 [2]"]
    );
}
