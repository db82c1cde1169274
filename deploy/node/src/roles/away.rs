//! Answers for a role that cannot run now, usually because of its disk. The answer names its directory and the
//! reason.
use async_trait::async_trait;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, LogUnit, Materializer, Requests};
use dfs_wire::{Code, Refusal, v1};
use std::path::Path;
use std::sync::Arc;

/// Replaces a role until it is open again. Requests for its status are refused with [`Code::State`] and the reason.
/// All others are refused as if the process did not have the role yet, so that clients ask another process or retry.
pub(super) struct Away {
    role: String,
    why: Refusal,
}

impl Away {
    /// `why`: the reason why the role ended or cannot be opened.
    pub(super) fn new(role: &str, dir: &Path, why: String, advice: &str) -> Arc<Away> {
        let what = dir.display().to_string();
        Arc::new(Away {
            role: role.into(),
            why: Refusal::new(Code::State, what, why).advice(advice),
        })
    }

    fn refusal(&self) -> Refusal {
        let why = self.why.to_string();
        Refusal::new(Code::Unavailable, &self.role, why).advice(&self.why.get().advice)
    }
}

#[async_trait]
impl LogUnit for Away {
    async fn append(
        &self,
        _: &Caller,
        _: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        Err(self.refusal())
    }

    async fn scan(
        &self,
        _: &Caller,
        _: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        Err(self.refusal())
    }

    async fn store(&self, _: &Caller, _: Requests<v1::StorePart>) -> Result<v1::Stored, Refusal> {
        Err(self.refusal())
    }

    async fn load(&self, _: &Caller, _: v1::LoadRequest) -> Result<Answers<v1::LoadPart>, Refusal> {
        Err(self.refusal())
    }

    async fn status(&self, _: v1::UnitStatusRequest) -> Result<v1::UnitStatusAnswer, Refusal> {
        Err(self.why.clone())
    }

    async fn fetch(
        &self,
        _: &Caller,
        _: v1::FetchRequest,
    ) -> Result<Answers<v1::FetchBatch>, Refusal> {
        Err(self.refusal())
    }

    async fn report_extents(
        &self,
        _: &Caller,
        _: v1::ReportRequest,
    ) -> Result<Answers<v1::ExtentReport>, Refusal> {
        Err(self.refusal())
    }

    async fn mend_extents(
        &self,
        _: &Caller,
        _: v1::MendRequest,
    ) -> Result<Answers<v1::Mended>, Refusal> {
        Err(self.refusal())
    }

    async fn delete_extents(
        &self,
        _: &Caller,
        _: v1::DeleteRequest,
    ) -> Result<v1::Deleted, Refusal> {
        Err(self.refusal())
    }

    async fn scrub_extents(
        &self,
        _: &Caller,
        _: v1::ScrubRequest,
    ) -> Result<v1::ScrubStarted, Refusal> {
        Err(self.refusal())
    }

    async fn verify_log(
        &self,
        _: &Caller,
        _: v1::VerifyLogRequest,
    ) -> Result<v1::VerifyLogAnswer, Refusal> {
        Err(self.refusal())
    }
}

#[async_trait]
impl Materializer for Away {
    async fn requests(
        &self,
        _: &Caller,
        _: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        Err(self.refusal())
    }

    async fn follow_feed(
        &self,
        _: &Caller,
        _: v1::FollowFeedRequest,
    ) -> Result<Answers<v1::FeedPage>, Refusal> {
        Err(self.refusal())
    }

    async fn watch(
        &self,
        _: &Caller,
        _: Requests<v1::WatchRequest>,
    ) -> Result<Answers<v1::WatchNews>, Refusal> {
        Err(self.refusal())
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        Err(self.why.clone())
    }
}
