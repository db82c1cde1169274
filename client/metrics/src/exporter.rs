//! Turns samples into Prometheus text, through OpenTelemetry.
use crate::histograms::family;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use dfs_rpc::metrics::{Figure, Kind, Metric, Sample};
use opentelemetry::KeyValue;
use opentelemetry::metrics::{AsyncInstrument, MeterProvider};
use opentelemetry_sdk::metrics::{Instrument, SdkMeterProvider, Stream};
use prometheus::{Registry, TextEncoder};
use std::collections::BTreeMap;

/// Each port has one. Its instruments exist only during a scrape, because each reserves memory for all series that it
/// may get, and only a scrape knows their number.
pub struct Exporter {
    metrics: Vec<&'static Metric>,
}

impl Exporter {
    pub fn new(metrics: impl IntoIterator<Item = &'static Metric>) -> Exporter {
        let metrics = Vec::from_iter(metrics);
        Exporter { metrics }
    }

    /// Returns the text for these samples.
    pub fn text(&self, samples: Vec<Sample>) -> String {
        let mut by_name = BTreeMap::<_, Vec<Sample>>::new();
        for sample in samples {
            by_name.entry(sample.name).or_default().push(sample);
        }
        let series = by_name.iter().map(|(name, all)| (*name, all.len()));
        let registry = Registry::new();
        let provider = provider(&registry, series.collect());
        let (meter, mut families) = (provider.meter("dfs"), Vec::new());
        for metric in &self.metrics {
            let Some(samples) = by_name.remove(metric.name) else {
                continue;
            };
            match metric.kind {
                Kind::Histogram => families.extend(family(metric, &samples)),
                Kind::Counter => {
                    let counter = meter.f64_observable_counter(metric.name);
                    let counter = counter.with_description(metric.help);
                    let _observed = counter.with_callback(observing(samples)).build();
                }
                Kind::Gauge => {
                    let gauge = meter.f64_observable_gauge(metric.name);
                    let gauge = gauge.with_description(metric.help);
                    let _observed = gauge.with_callback(observing(samples)).build();
                }
            }
        }
        families.extend(registry.gather());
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

/// Returns a provider whose instruments have room for this many series, by their names. Dropping it ends them.
fn provider(registry: &Registry, series: BTreeMap<&'static str, usize>) -> SdkMeterProvider {
    let reader = opentelemetry_prometheus::exporter()
        .with_registry(registry.clone())
        // The names in the table are exported without a change.
        .without_units()
        .without_counter_suffixes()
        .scope_info_enabled(false)
        .without_target_info()
        .build()
        .expect("the registry is new");
    let sized = move |instrument: &Instrument| {
        let stream = Stream::builder().with_cardinality_limit(*series.get(instrument.name())?);
        stream.build().ok()
    };
    let builder = SdkMeterProvider::builder().with_reader(reader);
    builder.with_view(sized).build()
}

/// Returns the callback of an instrument with these samples.
fn observing(samples: Vec<Sample>) -> impl Fn(&dyn AsyncInstrument<f64>) + Send + Sync {
    move |observer| {
        for sample in &samples {
            match sample.figure {
                Figure::Count(count) => observer.observe(count as f64, &labels(sample)),
                Figure::Level(level) => observer.observe(level, &labels(sample)),
                Figure::Spread(_) => {}
            }
        }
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

    /// By default, OpenTelemetry joins all series after the first 2,000.
    #[test]
    fn no_series_is_left_out() {
        let (mut samples, name) = (Samples::default(), CALL_SECONDS.name);
        for call in 0..2100 {
            samples.add(name, &[("call", &call.to_string())], Figure::Count(1));
        }
        let text = Exporter::new(METRICS).text(samples.all);
        assert_eq!(text.matches("{call=").count(), 2100);
        assert!(text.starts_with(&format!("# HELP {name} {}", CALL_SECONDS.help)));
    }
}
