//! Tests that reads carry capabilities and renew them. The fake cluster is wrapped by one that gives and checks them.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use async_trait::async_trait;
use bytes::Bytes;
use dfs_extents::filled;
use dfs_fs::{Address, AppendOptions, Fs, FsConfig, When, WriteOptions, source_of};
use dfs_rpc::access::capability::terms_of;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Connector, LogUnit, Materializer, Requests, Sequencer};
use dfs_wire::v1::answer::Body;
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, TryStreamExt};
use prost::Message;

use crate::fake::Cluster;

#[derive(Clone)]
struct Guarded {
    cluster: Arc<Cluster>,
    /// Capabilities expire when this changes.
    now_us: Arc<AtomicU64>,
    /// The user may no longer read files.
    is_closed: Arc<AtomicBool>,
}

struct Signing {
    guarded: Guarded,
    materializer: Arc<dyn Materializer>,
}

impl Guarded {
    async fn with_file(bytes: &Bytes) -> (Guarded, Fs, Address) {
        let guarded = Guarded {
            cluster: Cluster::new(),
            now_us: Arc::default(),
            is_closed: Arc::default(),
        };
        let (env, connector) = (guarded.cluster.env.clone(), Arc::new(guarded.clone()));
        let fs = Fs::connect(env, connector, FsConfig::default()).await;
        let (fs, at) = (fs.unwrap(), Address::new("/f").unwrap());
        let written = fs.write(&at, source_of(bytes.clone()), WriteOptions::default());
        written.await.unwrap();
        (guarded, fs, at)
    }

    fn sign(&self, answer: &mut v1::Answer) {
        let Some(Body::Entry(entry)) = &mut answer.body else {
            return;
        };
        if self.is_closed.load(SeqCst) {
            let refusal = Refusal::new(Code::Denied, "/f", "mode 0600");
            answer.body = Some(Body::Refusal(refusal.into_wire()));
            return;
        }
        let extents = entry.content.iter().flat_map(|content| &content.extents);
        let capabilities = extents.filter_map(|extent| extent.extent).map(|id| {
            let terms = v1::CapabilityTerms {
                expires_us: self.now_us.load(SeqCst),
                extents: vec![v1::ExtentRun {
                    session: id.session,
                    first_counter: id.counter,
                    extents: 1,
                }],
                ..v1::CapabilityTerms::default()
            };
            Bytes::from([vec![0; 16], terms.encode_to_vec()].concat())
        });
        entry.capabilities = capabilities.collect();
    }
}

#[async_trait]
impl Connector for Guarded {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        self.cluster.sequencer().await
    }

    async fn unit(&self, _: u64, _: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        Ok(Arc::new(self.clone()))
    }

    async fn materializer(&self, at: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        Ok(Arc::new(Signing {
            guarded: self.clone(),
            materializer: self.cluster.materializer(at).await?,
        }))
    }
}

#[async_trait]
impl Materializer for Signing {
    async fn requests(
        &self,
        caller: &Caller,
        batches: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        let guarded = self.guarded.clone();
        let answers = self.materializer.requests(caller, batches).await?;
        let signed = answers.map_ok(move |mut batch| {
            batch.answers.iter_mut().for_each(|it| guarded.sign(it));
            batch
        });
        Ok(signed.boxed())
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        self.materializer.status().await
    }
}

#[async_trait]
impl LogUnit for Guarded {
    async fn append(
        &self,
        caller: &Caller,
        frames: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        self.cluster.unit.append(caller, frames).await
    }

    async fn scan(
        &self,
        caller: &Caller,
        request: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        LogUnit::scan(&*self.cluster.unit, caller, request).await
    }

    async fn store(
        &self,
        caller: &Caller,
        parts: Requests<v1::StorePart>,
    ) -> Result<v1::Stored, Refusal> {
        self.cluster.unit.store(caller, parts).await
    }

    async fn load(
        &self,
        caller: &Caller,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        let terms = terms_of(&request.capability).expect("a capability");
        assert_eq!(
            terms.extents[0].first_counter,
            request.extent.unwrap().counter
        );
        if terms.expires_us != self.now_us.load(SeqCst) {
            return Err(Refusal::new(Code::Denied, "load", "it has expired"));
        }
        self.cluster.unit.load(caller, request).await
    }

    async fn status(
        &self,
        request: v1::UnitStatusRequest,
    ) -> Result<v1::UnitStatusAnswer, Refusal> {
        self.cluster.unit.status(request).await
    }
}

#[tokio::test]
async fn a_reader_goes_on_after_its_capabilities_have_expired() {
    let piece = |byte| Bytes::from(vec![byte; 20_000]);
    let (guarded, fs, at) = Guarded::with_file(&piece(1)).await;
    for byte in 2..=8 {
        let appended = fs.append(&at, source_of(piece(byte)), AppendOptions::default());
        appended.await.unwrap();
    }
    let mut bytes = fs.read(&at, When::Head, None).await.unwrap().bytes;
    let (mut read, looked_up) = (Vec::new(), guarded.cluster.count("stat"));
    while let Some(part) = bytes.try_next().await.unwrap() {
        read.extend_from_slice(&part);
        guarded.now_us.fetch_add(1, SeqCst);
    }
    assert!(read == (1..=8).flat_map(piece).collect::<Vec<u8>>());
    assert!(guarded.cluster.count("stat") > looked_up);
}

#[tokio::test]
async fn an_old_entry_is_read_only_while_its_file_may_be_read_and_is_the_same() {
    let bytes = Bytes::from(vec![1; 20_000]);
    let (guarded, fs, at) = Guarded::with_file(&bytes).await;
    let entry = fs.stat_with_content(&at, When::Head).await.unwrap().value;
    let read = async || {
        let parts = fs.read_entry(&at, When::Head, &entry, None).unwrap();
        let parts: Result<Vec<Bytes>, Refusal> = filled(parts).try_collect().await;
        parts
            .map(|parts| parts.concat().len())
            .map_err(|it| it.code())
    };
    guarded.now_us.fetch_add(1, SeqCst);
    assert_eq!(read().await, Ok(20_000));
    guarded.is_closed.store(true, SeqCst);
    assert_eq!(read().await, Err(Code::Denied));
    guarded.is_closed.store(false, SeqCst);
    let written = fs.write(&at, source_of(bytes), WriteOptions::default());
    written.await.unwrap();
    assert_eq!(read().await, Err(Code::Conflict));
}
