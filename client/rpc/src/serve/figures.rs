//! The gRPC service that returns the metrics of this process.
use super::admit::OBSERVE;
use super::{Front, absent, answer};
use dfs_wire::v1;
use dfs_wire::v1::figures_server::Figures;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Figures for Front {
    async fn tell_figures(
        &self,
        request: Request<v1::FiguresRequest>,
    ) -> Result<Response<v1::FiguresAnswer>, Status> {
        self.admit(request, OBSERVE, "read the metrics")?;
        let figures = self.roles.read().figures.clone();
        let figures = figures.ok_or_else(|| absent("metrics of the process"))?;
        answer(figures.figures().await)
    }
}
