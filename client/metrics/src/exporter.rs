//! Turns samples into Prometheus text, through OpenTelemetry.
use crate::histograms::family;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use dfs_rpc::metrics::{Figure, Kind, Metric, Sample};
use opentelemetry::KeyValue;
use opentelemetry::metrics::{AsyncInstrument, Meter, MeterProvider};
use opentelemetry_sdk::metrics::SdkMeterProvider;
use parking_lot::{Mutex, RwLock};
use prometheus::{Registry, TextEncoder};
use std::sync::Arc;

/// The samples that the current scrape exports.
type Latest = Arc<RwLock<Vec<Sample>>>;

/// Each port has one.
pub struct Exporter {
    registry: Registry,
    histograms: Vec<&'static Metric>,
    latest: Latest,
    /// Allows only one scrape at a time, so that their samples are not mixed.
    one: Mutex<()>,
    /// Dropping the provider ends its instruments.
    _provider: SdkMeterProvider,
}

impl Exporter {
    pub fn new(metrics: impl IntoIterator<Item = &'static Metric>) -> Exporter {
        let mut metrics = Vec::from_iter(metrics);
        let registry = Registry::new();
        let reader = opentelemetry_prometheus::exporter()
            .with_registry(registry.clone())
            // The names in the table are exported without a change.
            .without_units()
            .without_counter_suffixes()
            .scope_info_enabled(false)
            .without_target_info()
            .build()
            .expect("the registry is new");
        let provider = SdkMeterProvider::builder().with_reader(reader).build();
        let meter = provider.meter("dfs");
        let latest = Latest::default();
        for metric in &metrics {
            observe(&meter, metric, &latest);
        }
        metrics.retain(|metric| metric.kind == Kind::Histogram);
        Exporter {
            registry,
            histograms: metrics,
            latest,
            one: Mutex::new(()),
            _provider: provider,
        }
    }

    /// Returns the text for these samples.
    pub fn text(&self, samples: Vec<Sample>) -> String {
        let _one = self.one.lock();
        let mut families =
            Vec::from_iter(self.histograms.iter().filter_map(|it| family(it, &samples)));
        *self.latest.write() = samples;
        families.extend(self.registry.gather());
        families.sort_by(|one, other| one.name().cmp(other.name()));
        let text = TextEncoder::new().encode_to_string(&families);
        text.expect("each family has a name and a sample")
    }

    /// Returns the answer to a scrape.
    pub fn page(&self, samples: Vec<Sample>) -> Response {
        (
            [(CONTENT_TYPE, prometheus::TEXT_FORMAT)],
            self.text(samples),
        )
            .into_response()
    }
}

/// Creates an instrument that reads the samples with its name at each scrape.
fn observe(meter: &Meter, metric: &'static Metric, latest: &Latest) {
    let latest = latest.clone();
    let observed = move |observer: &dyn AsyncInstrument<f64>| {
        for sample in latest.read().iter().filter(|s| s.name == metric.name) {
            match sample.figure {
                Figure::Count(count) => observer.observe(count as f64, &labels(sample)),
                Figure::Level(level) => observer.observe(level, &labels(sample)),
                Figure::Spread(_) => {}
            }
        }
    };
    match metric.kind {
        Kind::Counter => {
            let counter = meter.f64_observable_counter(metric.name);
            let counter = counter.with_description(metric.help);
            let _observed = counter.with_callback(observed).build();
        }
        Kind::Gauge => {
            let gauge = meter.f64_observable_gauge(metric.name);
            let gauge = gauge.with_description(metric.help);
            let _observed = gauge.with_callback(observed).build();
        }
        Kind::Histogram => {} // handled by `histograms`
    }
}

fn labels(sample: &Sample) -> Vec<KeyValue> {
    let label = |(name, value): &(&'static str, String)| KeyValue::new(*name, value.clone());
    sample.labels.iter().map(label).collect()
}

#[cfg(test)]
mod tests {
    use super::{Exporter, Figure};
    use crate::mount::{CALL_SECONDS, METRICS};
    use dfs_rpc::metrics::Samples;

    #[test]
    fn each_scrape_has_the_total_of_a_counter_with_its_fraction() {
        let exporter = Exporter::new(METRICS);
        for seconds in [0.25, 1.5] {
            let mut samples = Samples::default();
            samples.add(
                CALL_SECONDS.name,
                &[("call", "read")],
                Figure::Level(seconds),
            );
            let text = exporter.text(samples.all);
            let end = format!(
                " counter\n{}{{call=\"read\"}} {seconds}\n",
                CALL_SECONDS.name
            );
            assert!(text.ends_with(&end), "{text}");
        }
    }
}
