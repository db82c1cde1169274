//! Exports histograms that were counted elsewhere. OpenTelemetry can observe counters and gauges, but not histograms,
//! so these go directly to the writer of the text.
use dfs_rpc::metrics::{Figure, Metric, Sample, SpreadRead};
use prometheus::proto::{Bucket, Histogram, LabelPair, MetricFamily, MetricType};

/// Returns `None` if the histogram has no sample.
pub(super) fn family(metric: &Metric, samples: &[Sample]) -> Option<MetricFamily> {
    let mut family = MetricFamily::default();
    family.set_name(metric.name.into());
    family.set_help(metric.help.into());
    family.set_field_type(MetricType::HISTOGRAM);
    family.set_metric(samples.iter().filter_map(as_metric).collect());
    (!family.get_metric().is_empty()).then_some(family)
}

fn as_metric(sample: &Sample) -> Option<prometheus::proto::Metric> {
    let Figure::Spread(spread) = &sample.figure else {
        return None;
    };
    let pair = |(name, value): &(&'static str, String)| {
        let mut pair = LabelPair::default();
        pair.set_name((*name).into());
        pair.set_value(value.clone());
        pair
    };
    let mut metric = prometheus::proto::Metric::default();
    metric.set_label(sample.labels.iter().map(pair).collect::<Vec<_>>());
    metric.set_histogram(as_histogram(spread));
    Some(metric)
}

fn as_histogram(spread: &SpreadRead) -> Histogram {
    let bucket = |(bound, count): &(f64, u64)| {
        let mut bucket = Bucket::default();
        bucket.set_upper_bound(*bound);
        bucket.set_cumulative_count(*count);
        bucket
    };
    let mut histogram = Histogram::default();
    histogram.set_bucket(spread.buckets.iter().map(bucket).collect::<Vec<_>>());
    histogram.set_sample_count(spread.count);
    histogram.set_sample_sum(spread.sum);
    histogram
}
