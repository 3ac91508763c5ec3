//! The metrics that clients have pushed to this broker (KIP-714).

use collectors::Samples;

use crate::exporter::scrape::Scrape;

metrics! {
    /// The latest value of a gauge that a client has pushed.
    Gauge client_gauge(name, client_id, client_instance_id, group_id, topic, partition, node_id, attributes) =
        |scrape, out| collect_pushed(scrape, out, false);

    /// The latest value of a counter that a client has pushed.
    Counter client_counter_total(name, client_id, client_instance_id, group_id, topic, partition, node_id, attributes) =
        |scrape, out| collect_pushed(scrape, out, true);

    /// The used part of `klamm.metrics.client.series.max`.
    Gauge client_metrics_series() = |scrape, out| out.value(scrape.exporter.apis.telemetry.metrics().used());

    /// Pushes of client metrics, by result: `accepted`, `outdated` after a subscription changed,
    /// `too_early`, `too_large`, `invalid`, or `full` if the limit on series refused it.
    Counter client_metrics_pushes_total(result) = |scrape, out| {
        let pushes = scrape.exporter.apis.telemetry.pushes();
        pushes.iter().for_each(|(result, count)| out.add(&[result], *count));
    };
}

fn collect_pushed(scrape: &Scrape, out: &mut Samples<'_>, counters: bool) {
    let instances = scrape.exporter.apis.telemetry.metrics().instances(scrape.now.tick);
    for (id, instance) in instances {
        let id = id.to_string();
        for (key, value) in instance.series.iter().filter(|it| it.0.is_counter == counters) {
            let [group, topic, partition, node, others] = &key.labels;
            out.add(
                &[&key.name, &instance.client_id, &id, group, topic, partition, node, others],
                *value,
            );
        }
    }
}
