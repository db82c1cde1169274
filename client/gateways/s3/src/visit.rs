//! Keeps the state of one HTTP request, and has the calls to the cluster that several operations need.
use crate::authorize::{Peer, Requester, Signer};
use crate::errors::{Answer, error, no_such_bucket, no_such_key, refused, unmet_condition};
use crate::gateway::Gateway;
use crate::http::kept::Share;
use crate::users::Client;
use bytes::Bytes;
use dfs_cli::moment::Moment;
use dfs_fs::{Consistency, Fs, ObjectAddress, Seen, When};
use dfs_wire::objects::{ObjectDone, version_text};
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Code, Refusal, v1};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, StatusCode};
use prost::Message;
use s3s::xml::{Serialize, Serializer};
use s3s::{S3Error, S3ErrorCode, S3Response, S3Result, dto};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// Only the owner of a new bucket can use it.
pub(crate) const BUCKET_MODE: u32 = 0o700;

/// The state that reads of a request see.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Reading {
    pub(crate) moment: Option<Moment>,
    pub(crate) consistency: Consistency,
}

pub(crate) struct Visit {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) peer: Peer,
    pub(crate) reading: OnceLock<Reading>,
    /// The moment of `reading`. The name of a snapshot is looked up once the user is known.
    pub(crate) when: OnceLock<When>,
    pub(crate) operation: OnceLock<String>,
    /// The request names a valid key. Its signature is checked before more of its body is read.
    pub(crate) has_key: AtomicBool,
    /// The session token, which is not checked yet.
    pub(crate) token: OnceLock<String>,
    pub(crate) signer: OnceLock<Signer>,
    pub(crate) requester: OnceLock<Arc<Requester>>,
    /// Acts for the user of the request, or for the owner of the bucket. It is set once the request is authorized.
    pub(crate) client: OnceLock<Arc<Client>>,
    /// The tags of the object that a policy has seen.
    pub(crate) judged_tags: OnceLock<Bytes>,
    /// Keeps the session of the stored bytes open until the change that names them is answered.
    upload: OnceLock<Fs>,
    /// `s3s` has called an operation, so the request was well-formed.
    pub(crate) is_parsed: AtomicBool,
    pub(crate) is_body_read: AtomicBool,
    /// Why the body ended early. `s3s` does not pass that on.
    pub(crate) body_error: parking_lot::Mutex<Option<S3Error>>,
    pub(crate) is_head: AtomicBool,
    /// The error that `s3s` got from the gateway for a HEAD.
    refusal: parking_lot::Mutex<Option<S3Error>>,
    /// The body of a request with XML, as it was sent.
    pub(crate) xml: parking_lot::Mutex<Vec<u8>>,
    pub(crate) kept_body: parking_lot::Mutex<Share>,
    /// The name of the file in a form.
    pub(crate) file_name: OnceLock<String>,
    /// The field `tagging` of a form.
    pub(crate) form_tags: OnceLock<String>,
    /// The status that a form asks for if it is not redirected.
    pub(crate) form_status: OnceLock<StatusCode>,
    /// The body of the answer, from [`Visit::write_xml`].
    pub(crate) answer: OnceLock<Bytes>,
    /// Says for each version in a listing whether it is a delete marker.
    pub(crate) are_markers: OnceLock<Vec<bool>>,
    /// The newest LSN that the request has read or written.
    pub(crate) lsn: AtomicU64,
}

/// Gives `s3s` the secrets, the decision and the operations for one request.
#[derive(Clone)]
pub(crate) struct Handler(pub(crate) Arc<Visit>);

/// A version of an object that is no delete marker.
pub(crate) struct Found {
    pub(crate) page: Seen<v1::ObjectPage>,
    pub(crate) object: v1::Object,
    pub(crate) info: v1::ObjectInfo,
    pub(crate) details: v1::ObjectDetails,
}

impl Found {
    /// Returns true for a file with bytes that S3 did not write, and for a copy of one.
    pub(crate) fn is_plain_file(&self) -> bool {
        self.details.part_sizes.is_empty() && self.info.etag.contains('-')
    }

    /// A bucket that never had versions shows none.
    pub(crate) fn version_id(&self) -> Option<String> {
        (self.page.versioning() != v1::Versioning::Off).then(|| version_text(self.info.version))
    }
}

pub(crate) fn details_of(info: &v1::ObjectInfo) -> v1::ObjectDetails {
    v1::ObjectDetails::decode(info.details.clone()).unwrap_or_default()
}

impl Visit {
    pub(crate) fn new(gateway: Arc<Gateway>, peer: Peer) -> Visit {
        Visit {
            gateway,
            peer,
            reading: OnceLock::new(),
            when: OnceLock::new(),
            operation: OnceLock::new(),
            has_key: AtomicBool::new(false),
            token: OnceLock::new(),
            signer: OnceLock::new(),
            requester: OnceLock::new(),
            client: OnceLock::new(),
            judged_tags: OnceLock::new(),
            upload: OnceLock::new(),
            is_parsed: AtomicBool::new(false),
            is_body_read: AtomicBool::new(false),
            body_error: parking_lot::Mutex::new(None),
            is_head: AtomicBool::new(false),
            refusal: parking_lot::Mutex::new(None),
            xml: parking_lot::Mutex::default(),
            kept_body: parking_lot::Mutex::default(),
            file_name: OnceLock::new(),
            form_tags: OnceLock::new(),
            form_status: OnceLock::new(),
            answer: OnceLock::new(),
            are_markers: OnceLock::new(),
            lsn: AtomicU64::new(0),
        }
    }

    /// Keeps a copy of an error that goes to `s3s`, if its answer will have no body.
    pub(crate) fn note_refusal(&self, refusal: &S3Error) {
        if self.is_head.load(Ordering::Relaxed) {
            let message = refusal.message().unwrap_or_default();
            *self.refusal.lock() = Some(error(refusal.code().clone(), message));
        }
    }

    /// Returns the reason for an answer of `s3s` with this status, if the request is a HEAD and the reason is known.
    pub(crate) fn refusal_of_head(&self, status: StatusCode) -> Option<S3Error> {
        if !self.is_head.load(Ordering::Relaxed) {
            return None;
        }
        // Between its questions for the secret and for the decision, `s3s` denies only a wrong signature.
        let is_between = self.has_key.load(Ordering::Relaxed) && self.operation.get().is_none();
        let is_wrong = is_between && status == StatusCode::FORBIDDEN;
        let noted = self.refusal.lock().take();
        noted.or_else(|| is_wrong.then(|| S3ErrorCode::SignatureDoesNotMatch.into()))
    }

    /// Writes the body of an answer that has a key or another text of a user. It replaces the body that `s3s` writes.
    ///
    /// `s3s` answers with an internal error if its XML has a control character, so it must not get these texts. One such
    /// key would make a whole listing fail, also for clients that can read it.
    pub(crate) fn write_xml(&self, output: &impl Serialize) -> S3Result {
        let mut xml = Vec::new();
        let mut writer = Serializer::new(&mut xml);
        let written = writer.decl().and_then(|()| output.serialize(&mut writer));
        written.map_err(S3Error::internal_error)?;
        let _ = self.answer.set(xml.into());
        Ok(())
    }

    /// Does the same, and returns a dummy output for `s3s`; `front::correct` puts in the body. Fields that would become
    /// headers are lost.
    pub(crate) fn xml_answer<T: Serialize + Default>(&self, output: T) -> Answer<T> {
        self.write_xml(&output)?;
        Ok(S3Response::new(T::default()))
    }

    /// Returns a visit for the same requester, without a client.
    pub(crate) fn part(&self) -> Box<Visit> {
        Box::new(Visit {
            requester: self.requester.clone(),
            ..Visit::new(self.gateway.clone(), self.peer)
        })
    }

    pub(crate) fn client(&self) -> S3Result<&Client> {
        let client = self.client.get().map(Arc::as_ref);
        client.ok_or_else(|| S3ErrorCode::AccessDenied.into())
    }

    pub(crate) fn fs(&self) -> S3Result<Fs> {
        let reading = self.reading.get().copied().unwrap_or_default();
        Ok(self.client()?.fs.with_consistency(reading.consistency))
    }

    /// Returns the client that stores the bytes of this request and commits them.
    pub(crate) fn upload(&self) -> S3Result<&Fs> {
        let fs = self.fs()?;
        Ok(self.upload.get_or_init(|| fs.for_upload()))
    }

    pub(crate) fn when(&self) -> When {
        self.when.get().copied().unwrap_or_default()
    }

    /// Returns the moment that the request reads, unless that is the present.
    pub(crate) fn past(&self) -> Option<Moment> {
        let moment = self.reading.get()?.moment;
        moment.filter(|moment| *moment != Moment::Head)
    }

    pub(crate) async fn resolve_moment(&self) -> S3Result {
        if let Some(moment) = self.past() {
            let when = moment.when(&self.fs()?).await.map_err(refused)?;
            let _ = self.when.set(when);
        }
        Ok(())
    }

    pub(crate) fn saw(&self, lsn: u64) {
        self.lsn.fetch_max(lsn, Ordering::Relaxed);
    }

    /// `s3s` has checked that the name of the bucket is one name.
    pub(crate) fn address(&self, bucket: &str, key: &str) -> S3Result<ObjectAddress> {
        Ok(ObjectAddress {
            bucket: self.gateway.root.join(bucket).map_err(refused)?,
            key: key.to_owned(),
        })
    }

    /// The gateway does not read the table of users, so it knows only the name of the caller.
    pub(crate) fn owner(&self, uid: u32) -> dto::Owner {
        let own = self.client.get().filter(|client| client.uid == uid);
        dto::Owner {
            display_name: Some(own.map_or_else(|| uid.to_string(), |own| own.name.clone())),
            id: Some(uid.to_string()),
        }
    }

    /// Makes the directory of the promised bucket, if this is it.
    pub(crate) async fn keep_promise(&self, bucket: &str) -> S3Result {
        let at = self.address(bucket, "")?.bucket;
        if !self.gateway.is_promised(&at) {
            return Ok(());
        }
        let fs = self.fs()?;
        match Box::pin(fs.mkdir(&at, Some(BUCKET_MODE), false)).await {
            Err(refusal) if refusal.code() != Code::Exists => return Err(refused(refusal)),
            _ => *self.gateway.promised.lock() = None,
        }
        Ok(())
    }

    fn page(
        &self,
        at: &ObjectAddress,
        asked: Result<Seen<v1::ObjectPage>, Refusal>,
    ) -> S3Result<Seen<v1::ObjectPage>> {
        let refusal = match asked {
            Ok(page) => {
                self.saw(page.lsn);
                return Ok(page);
            }
            Err(refusal) => refusal,
        };
        match refusal.code() {
            Code::NotFound if self.gateway.is_promised(&at.bucket) => Ok(Seen {
                lsn: refusal.get().lsn,
                log_time_us: 0,
                value: v1::ObjectPage::default(),
            }),
            Code::WrongKind => Err(no_such_bucket()),
            Code::Trimmed if self.when() != When::Head => {
                Err(error(S3ErrorCode::InvalidRequest, refusal.to_string()))
            }
            _ => Err(refused(refusal)),
        }
    }

    pub(crate) async fn ask(
        &self,
        at: &ObjectAddress,
        wanted: Wanted,
    ) -> S3Result<Seen<v1::ObjectPage>> {
        let fs = self.fs()?;
        let asked = Box::pin(fs.objects(at, self.when(), wanted)).await;
        self.page(at, asked)
    }

    /// Returns the directory of a bucket, with its settings as attributes.
    pub(crate) async fn bucket(&self, bucket: &str) -> S3Result<v1::Entry> {
        let page = self
            .ask(&self.address(bucket, "")?, Wanted::Settings(true))
            .await?;
        Ok(page.value.file.unwrap_or_default())
    }

    /// Looks an object up. With an offset, its bytes can be read.
    pub(crate) async fn find(
        &self,
        at: &ObjectAddress,
        version: Option<u64>,
        offset: Option<u64>,
    ) -> S3Result<Found> {
        let fs = self.fs()?;
        let asked = Box::pin(fs.object(at, self.when(), version, offset)).await;
        let page = self.page(at, asked)?;
        let Some(mut object) = page.objects.first().cloned() else {
            let mut missing = match version {
                Some(_) => error(S3ErrorCode::NoSuchVersion, "The version does not exist."),
                None => no_such_key(),
            };
            let mut headers = HeaderMap::new();
            set_header(&mut headers, "x-amz-delete-marker", "false");
            missing.set_headers(headers);
            return Err(missing);
        };
        let info = object.info.take().unwrap_or_default();
        if !info.is_delete_marker {
            if self.judged_tags.get().is_some_and(|it| *it != info.tags) {
                let message = "The tags of the object are not those that the policy has seen.";
                return Err(error(S3ErrorCode::AccessDenied, message));
            }
            let details = details_of(&info);
            return Ok(Found {
                page,
                object,
                info,
                details,
            });
        }
        let mut marker = match version {
            Some(_) => error(
                S3ErrorCode::MethodNotAllowed,
                "The version is a delete marker.",
            ),
            None => no_such_key(),
        };
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-delete-marker", HeaderValue::from_static("true"));
        set_header(
            &mut headers,
            "x-amz-version-id",
            &version_text(info.version),
        );
        marker.set_headers(headers);
        Err(marker)
    }

    /// Returns `None` if the bucket, or something else that the change needs, does not exist.
    pub(crate) async fn change(
        &self,
        at: &ObjectAddress,
        change: Change,
        condition: Option<v1::ObjectCondition>,
        content: Option<v1::Content>,
    ) -> S3Result<Option<Seen<ObjectDone>>> {
        let (fs, is_conditional) = (self.upload()?, condition.is_some());
        match Box::pin(fs.change_object(at, change, condition, content)).await {
            Ok(done) => {
                self.saw(done.lsn);
                Ok(Some(done))
            }
            Err(refusal) => match refusal.code() {
                Code::NotFound => Ok(None),
                Code::Conflict | Code::Exists if is_conditional => Err(unmet_condition()),
                _ => Err(refused(refusal)),
            },
        }
    }

    /// Returns why the bucket cannot be used, or else the other error.
    pub(crate) async fn missing(&self, bucket: &str, other: S3Error) -> S3Error {
        self.bucket(bucket).await.err().unwrap_or(other)
    }
}

/// Leaves out a value that cannot be in a header.
pub(crate) fn set_header(headers: &mut HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
        headers.insert(name, value);
    }
}
