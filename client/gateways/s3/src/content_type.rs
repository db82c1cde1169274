//! Chooses the content type of a file that S3 did not write by its name, so that a browser can show it.

/// S3 gives this type to an object that was put without one.
pub(crate) const UNKNOWN: &str = "binary/octet-stream";

const OF_EXTENSIONS: [(&str, &str); 18] = [
    ("css", "text/css"),
    ("csv", "text/csv"),
    ("gif", "image/gif"),
    ("htm", "text/html"),
    ("html", "text/html"),
    ("jpeg", "image/jpeg"),
    ("jpg", "image/jpeg"),
    ("js", "text/javascript"),
    ("json", "application/json"),
    ("mp3", "audio/mpeg"),
    ("mp4", "video/mp4"),
    ("pdf", "application/pdf"),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
    ("txt", "text/plain"),
    ("wasm", "application/wasm"),
    ("webm", "video/webm"),
    ("webp", "image/webp"),
];

pub(crate) fn of(key: &str) -> &'static str {
    let extension = key.rsplit_once('.').map_or("", |it| it.1);
    let mut known = OF_EXTENSIONS.iter();
    let row = known.find(|it| it.0.eq_ignore_ascii_case(extension));
    row.map_or(UNKNOWN, |it| it.1)
}
