//! `dfsctl share`: prints a link with which anybody can read or write one file for some time.
use super::development::BUCKET;
use super::gateway::stored_profile;
use crate::local::{LastGateway, LocalKey};
use crate::presign::{LIFETIME_MAX, Link};
use dfs_cli::{Call, Doing, Exit, Failure, Outcome, ResolvedAddress};
use dfs_env::hex;
use dfs_fs::{Address, Credentials, ObjectAddress, When};
use dfs_wire::objects::KEY_BYTES_MAX;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Code, v1};
use futures::future::LocalBoxFuture;
use s3s::path::check_bucket_name;
use serde_json::json;
use std::ffi::OsString;
use std::time::Duration;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The link is a presigned URL of an S3 gateway. It acts with your permissions on whatever file has this \
path when it is used. It ends early if your access key is deleted. Nothing is stored in the cluster.

Examples:
  dfsctl share /my-bucket/report.pdf
  dfsctl share /my-bucket/upload.zip --put --expires 2d"
)]
pub struct Args {
    /// A file in a bucket
    #[arg(value_name = "PATH")]
    path: OsString,
    /// Make a link for writing the file, as with curl -T FILE LINK
    #[arg(long)]
    put: bool,
    /// How long the link works; at most 7d
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = lifetime)]
    expires: Duration,
    /// The URL of the gateway; default: the one that you have started last for this cluster
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// The --root of that gateway; default: /
    #[arg(long, value_name = "PATH", requires = "endpoint")]
    root: Option<String>,
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let time = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    match (Duration::from_secs(1)..=LIFETIME_MAX).contains(&time) {
        true => Ok(time),
        false => Err("a link can work from one second to seven days".to_owned()),
    }
}

pub fn run(call: &Call, args: Args) -> LocalBoxFuture<'_, Exit> {
    let doing = Doing {
        verb: "share",
        reports_problems: false,
    };
    dfs_cli::run(call, doing, share(call, args))
}

/// Returns the scheme, and the host as a client sends it.
fn scheme_and_host(endpoint: &str) -> Outcome<(&'static str, String)> {
    let endpoint = endpoint.trim_end_matches('/').to_ascii_lowercase();
    for (scheme, usual_port) in [("http://", ":80"), ("https://", ":443")] {
        let host = endpoint.strip_prefix(scheme);
        if let Some(host) = host.filter(|host| !host.is_empty() && !host.contains(['/', '?', '@']))
        {
            return Ok((
                scheme,
                host.strip_suffix(usual_port).unwrap_or(host).to_owned(),
            ));
        }
    }
    let what = format!("cannot use the endpoint {endpoint}");
    Err(Failure::usage(
        what,
        "it is no URL of a host",
        "Use a form such as https://s3.example.com:9000",
    ))
}

/// Returns the bucket and the key of a path.
fn object_at(at: &Address, root: &Address) -> Outcome<(String, ObjectAddress)> {
    let below = std::str::from_utf8(at.path())
        .ok()
        .filter(|_| root.contains(at));
    let below = below.map(|path| path[root.path().len()..].trim_start_matches('/'));
    match below.and_then(|below| below.split_once('/')) {
        Some((name, key)) if check_bucket_name(name) && key.len() <= KEY_BYTES_MAX => {
            let (bucket, key) = (root.join(name)?, key.to_owned());
            Ok((name.to_owned(), ObjectAddress { bucket, key }))
        }
        _ => Err(Failure::usage(
            format!("cannot share {at}"),
            format!(
                "it is not in a bucket, which is a directory in {root} with 3 to 63 small letters, digits, dots or dashes"
            ),
            "Copy it into such a directory with dfsctl cp, which moves no bytes",
        )),
    }
}

/// Returns the id and the secret of the key that signs the link.
async fn key(call: &Call, place: &ResolvedAddress, cluster_id: &str) -> Outcome<(String, String)> {
    let profile = match &place.profile {
        Some(name) => stored_profile(name)?,
        None => call.connections.own_profile()?.1,
    };
    if let Some(Credentials::AccessKey { id, secret }) = profile.credentials()? {
        return Ok((id, secret));
    }
    if place.fs.access().await?.security() == v1::Security::Off {
        return LocalKey::of(cluster_id).map(|key| (key.id, key.secret));
    }
    let advice =
        "Create one with dfsctl key create, and set DFSCTL_ACCESS_KEY and DFSCTL_SECRET_KEY";
    Err(Failure::new(
        Exit::Denied,
        format!("cannot share {}", place.at),
        "only an access key can sign a link",
        advice,
    ))
}

/// Checks that a link can read or write the file at this place. Returns the LSN of that state.
async fn check_object(place: &ResolvedAddress, at: &ObjectAddress, is_put: bool) -> Outcome<u64> {
    let what = format!("cannot share {}", place.at);
    let wanted = match is_put {
        true => Wanted::Policy(true),
        false => Wanted::Get(v1::GetObject::default()),
    };
    let page = match place.fs.objects(at, When::Head, wanted).await {
        Err(refusal) if refusal.code() == Code::NotFound => {
            // The gateway of a development system makes its bucket with the first write.
            if is_put && at.bucket.path() == BUCKET.as_bytes() {
                return Ok(refusal.get().lsn);
            }
            let why = format!("the bucket {} does not exist", at.bucket);
            let advice = "Check the path with dfsctl ls, or create the bucket with dfsctl mkdir";
            return Err(Failure::new(Exit::NotFound, what, why, advice));
        }
        page => page?,
    };
    if !is_put && page.file.is_some() {
        return Ok(page.lsn);
    }
    let (why, advice) = match place.fs.stat(&place.at, When::Head).await {
        Ok(entry) if entry.is_directory() => (
            "it is a directory, and a link is for one file",
            "Add the name of a file to the path",
        ),
        _ if is_put => return Ok(page.lsn),
        Ok(_) => (
            "S3 does not serve it: it is no regular file, or its path has a symlink",
            "Share the file under its own path",
        ),
        Err(_) => ("there is no such file", "Check the path with dfsctl ls"),
    };
    Err(Failure::new(Exit::NotFound, what, why, advice))
}

async fn share(call: &Call, args: Args) -> Outcome {
    let place = call.place(&args.path).await?;
    let what = format!("cannot share {}", place.at);
    if place.at.tree() != dfs_fs::MAIN_TREE {
        let advice = "Copy the file into the main tree with dfsctl cp, and share the copy";
        return Err(Failure::usage(what, "gateways serve no branches", advice));
    }
    if place.when != When::Head {
        return Err(Failure::usage(
            what,
            "a link is always for the present",
            "Copy the old file with dfsctl cp, and share the copy",
        ));
    }
    let cluster = call
        .connections
        .cluster_of(place.profile.as_deref())
        .await?;
    let cluster_id = hex::encode(&cluster.id().await?);
    let root = args.root.unwrap_or_else(|| "/".to_owned());
    let given = args.endpoint.map(|endpoint| LastGateway { endpoint, root });
    let Some(gateway) = given.or_else(|| LastGateway::recall(&cluster_id)) else {
        let advice = "Add --endpoint URL, or start one with dfsctl gateway s3";
        return Err(Failure::usage(
            what,
            "no gateway of this cluster is known here",
            advice,
        ));
    };
    let (scheme, host) = scheme_and_host(&gateway.endpoint)?;
    let (bucket, at) = object_at(&place.at, &Address::new(&gateway.root)?)?;
    let lsn = Box::pin(check_object(&place, &at, args.put)).await?;
    let method = if args.put { "PUT" } else { "GET" };
    let (id, secret) = key(call, &place, &cluster_id).await?;
    let link = Link {
        method,
        host: &host,
        path: &format!("/{bucket}/{}", at.key),
        now_s: call.env.wall_us() / 1_000_000,
        lifetime_s: args.expires.as_secs(),
    };
    let url = format!("{scheme}{host}{}", link.signed(&id, &secret));
    let expires = dfs_cli::format_time((link.now_s + link.lifetime_s) * 1_000_000);
    let fields = json!({ "url": url, "method": method, "expires": expires });
    call.output.data("Link", lsn, fields, url.as_bytes(), &url)
}
