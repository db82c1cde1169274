//! Uploads files with signed forms.
use super::wire::{Answer, Client, send};
use base64::Engine;

const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";

/// Returns a form whose policy has this condition for the key. It ends after the bytes of its file.
fn form(s3: &Client, condition: &str, key: &str, bytes: &str) -> String {
    let (now, credential) = s3.credential();
    let bound = [
        ("x-amz-algorithm", "AWS4-HMAC-SHA256"),
        ("x-amz-credential", &credential),
        ("x-amz-date", &now),
        ("tagging", TAGS),
    ];
    let conditions = bound.map(|(name, value)| format!(r#"{{"{name}":"{value}"}}"#));
    let conditions = conditions.join(",");
    let policy = format!(
        r#"{{"expiration":"2999-01-01T00:00:00Z","conditions":[{conditions},{condition}]}}"#
    );
    let policy = base64::engine::general_purpose::STANDARD.encode(policy);
    let signature = s3.signature(&credential, &policy);
    let own = [
        ("key", key),
        ("policy", &policy),
        ("x-amz-signature", &signature),
    ];
    let begin = "--*****\r\nContent-Disposition: form-data; name=";
    let mut form = String::new();
    for (name, value) in bound.into_iter().chain(own) {
        form += &format!("{begin}\"{name}\"\r\n\r\n{value}\r\n");
    }
    format!("{form}{begin}\"file\"; filename=\"C:\\dir\\f.txt\"\r\n\r\n{bytes}")
}

fn post(s3: &Client, form: &str) -> Answer {
    let kind = [("content-type", "multipart/form-data; boundary=*****")];
    let url = format!("{}/my-bucket", s3.endpoint);
    send("POST", &url, &kind, form.as_bytes())
}

#[test]
fn a_form_allows_only_what_its_policy_says() {
    let (system, s3) = Client::up();
    let of =
        |key| form(&s3, r#"["starts-with","$key","up/"]"#, key, "posted") + "\r\n--*****--\r\n";
    let good = of("up/${filename}");
    for (refused, error) in [
        (of("elsewhere"), "403 AccessDenied"),
        (
            good.replace("<Value>b</Value></Tag>", "<Value>c</Value></Tag>"),
            "403 AccessDenied",
        ),
        (format!("preamble\r\n{good}"), "400 MalformedPOSTRequest"),
        (
            good.replace("\"x-amz-signature\"", "\"signature\""),
            "400 InvalidRequest",
        ),
    ] {
        assert_eq!(post(&s3, &refused).error(), error, "{refused}");
    }
    assert_eq!(post(&s3, &good).status, 204);
    assert_eq!(system.ok(["cat", "/my-bucket/up/f.txt"]), "posted");
    let stored = s3.ok("GET /my-bucket/up/f.txt?tagging=", "");
    assert_eq!(stored.all("Value"), ["b"]);
}

#[test]
fn a_file_ends_at_the_next_boundary() {
    let (_system, s3) = Client::up();
    let submit = "\r\n--*****\r\nContent-Disposition: form-data; name=\"submit\"\r\n\r\nUpload\r\n--*****--\r\n";
    let large = "line\r\n--".repeat(50_000);
    let of = |bytes| {
        form(
            &s3,
            r#"{"key":"${filename}.old"}"#,
            "${filename}.old",
            bytes,
        )
    };
    for (bytes, end) in [("", "\r\n--*****--"), ("small", submit), (&large, submit)] {
        assert_eq!(post(&s3, &(of(bytes) + end)).status, 204);
        assert!(s3.ok("GET /my-bucket/f.txt.old", "").text() == bytes);
    }
    assert_eq!(post(&s3, &of("cut off")).status, 400);
    assert!(s3.ok("GET /my-bucket/f.txt.old", "").text() == large);
}

/// Returns a whole form with further fields. Its policy lets them have any value.
fn form_with(s3: &Client, key: &str, more: &[(&str, &str)]) -> String {
    let mut conditions = r#"["starts-with","$key","up/"],{"bucket":"my-bucket"}"#.to_owned();
    let mut fields = String::new();
    for (name, value) in more {
        conditions += &format!(r#",["starts-with","${name}",""]"#);
        fields += &format!(
            "--*****\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n"
        );
    }
    fields + &form(s3, &conditions, key, "posted") + "\r\n--*****--\r\n"
}

#[test]
fn a_control_character_does_not_change_the_refusal_of_a_policy() {
    let (_system, s3) = Client::up();
    let refused = [
        form_with(&s3, "elsewhere\u{1}", &[]),
        form_with(&s3, "up/k", &[]).replace("<Value>b<", "<Value>\u{1}<"),
        form_with(&s3, "up/k", &[("bucket", "other\u{1}")]),
    ];
    let errors = refused.map(|form| post(&s3, &form).error());
    assert_eq!(errors, ["403 AccessDenied"; 3]);
    assert!(s3.ok("GET /my-bucket", "").all("Key").is_empty());
}

#[test]
fn the_answer_to_a_form_names_its_key() {
    let (_system, s3) = Client::up();
    let created = [("success_action_status", "201")];
    for (key, shown, target) in [
        ("up/&${filename}", "up/&amp;f.txt", "up/%26f.txt"),
        ("up/\u{1}${filename}", "up/\u{1}f.txt", "up/%01f.txt"),
    ] {
        let answer = post(&s3, &form_with(&s3, key, &created));
        assert_eq!(answer.status, 201, "{}", answer.text());
        assert_eq!(answer.header("content-type"), "application/xml");
        assert_eq!(answer.all("Key"), [shown]);
        assert_eq!(answer.all("Location"), [format!("/my-bucket/{shown}")]);
        let stored = s3.ok(&format!("GET /my-bucket/{target}"), "");
        assert_eq!(
            answer.all("ETag"),
            [stored.header("etag").trim_matches('"')]
        );
    }
    let plain = post(
        &s3,
        &form_with(&s3, "up/\u{1}", &[("x-amz-meta-a", "\u{1}")]),
    );
    assert_eq!((plain.status, plain.text().as_str()), (204, ""));
    let stored = s3.ok("GET /my-bucket/up/%01", "");
    assert_eq!(stored.header("x-amz-meta-a"), "=?UTF-8?B?AQ==?=");

    let redirect = [
        created[0],
        ("success_action_redirect", "http://localhost/done"),
    ];
    let moved = post(&s3, &form_with(&s3, "up/\u{1}${filename}", &redirect));
    assert_eq!((moved.status, moved.text().as_str()), (303, ""));
    assert!(
        moved.header("location").contains("&key=up%2F%01f.txt&"),
        "{moved:?}"
    );
    let no_header = form_with(&s3, "up/k", &[created[0], ("content-type", "\u{1}")]);
    assert_eq!(post(&s3, &no_header).error(), "400 InvalidArgument");
}

#[test]
fn a_form_ignores_a_redirection_that_is_no_url() {
    let (_system, s3) = Client::up();
    for field in ["success_action_redirect", "redirect"] {
        for (url, status) in [("", 204), ("/done", 200), ("http://localhost/\u{1}", 201)] {
            let (key, asked) = (format!("up/{field}-{status}"), status.to_string());
            let more = [(field, url), ("success_action_status", &asked)];
            let answer = post(&s3, &form_with(&s3, &key, &more));
            assert_eq!(answer.status, status, "{}", answer.text());
            assert_eq!(answer.text().contains(&key), status == 201);
            assert_eq!(s3.ok(&format!("GET /my-bucket/{key}"), "").text(), "posted");
        }
    }
}

#[test]
fn a_form_ignores_a_status_that_is_no_number() {
    let (_system, s3) = Client::up();
    let forms = ["", "created"].map(|it| form_with(&s3, "up/k", &[("success_action_status", it)]));
    for form in forms {
        let answer = post(&s3, &form);
        assert_eq!(answer.status, 204, "{}", answer.text());
    }
    assert_eq!(s3.ok("GET /my-bucket/up/k", "").text(), "posted");

    let field =
        "--*****\r\nContent-Disposition: form-data; name=\"success_action_status\"\r\n\r\n\r\n";
    let bound = r#"{"key":"up/other"},{"success_action_status":"201"}"#;
    let against_policy =
        field.to_owned() + &form(&s3, bound, "up/other", "posted") + "\r\n--*****--";
    assert_eq!(post(&s3, &against_policy).error(), "403 AccessDenied");
}
