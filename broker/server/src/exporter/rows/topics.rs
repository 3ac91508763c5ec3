//! Metrics of topic throughput and size.

metrics! {
    /// Bytes produced to a topic, as stored.
    Counter topic_received_bytes_total(topic) = |scrape, out| {
        scrape.topics.iter().for_each(|topic| out.add(&[&topic.name], topic.received_bytes));
    };

    /// Records produced to a topic.
    Counter topic_received_records_total(topic) = |scrape, out| {
        scrape.topics.iter().for_each(|topic| out.add(&[&topic.name], topic.received_records));
    };

    /// Bytes of a topic sent to consumers.
    Counter topic_sent_bytes_total(topic) = |scrape, out| {
        scrape.topics.iter().for_each(|topic| out.add(&[&topic.name], topic.sent_bytes));
    };

    /// Records of a topic sent to consumers. Includes offsets removed by compaction.
    Counter topic_sent_records_total(topic) = |scrape, out| {
        scrape.topics.iter().for_each(|topic| out.add(&[&topic.name], topic.sent_records));
    };

    /// Size on disk of a topic's partitions led by this broker. Excludes follower replicas.
    Gauge topic_log_bytes(topic) = |scrape, out| {
        scrape.topic_logs().for_each(|(topic, logs)| out.add(&[topic], logs.bytes));
    };

    /// Segments of a topic's partitions led by this broker.
    Gauge topic_log_segments(topic) = |scrape, out| {
        scrape.topic_logs().for_each(|(topic, logs)| out.add(&[topic], logs.segments));
    };

    /// Sum of the log start offsets of a topic's partitions led by this broker.
    Gauge topic_log_start_offset(topic) = |scrape, out| {
        scrape.topic_logs().for_each(|(topic, logs)| out.add(&[topic], logs.start));
    };

    /// Sum of the log end offsets of a topic's partitions led by this broker. Subtract the start
    /// offsets to get the record count of an uncompacted topic.
    Gauge topic_log_end_offset(topic) = |scrape, out| {
        scrape.topic_logs().for_each(|(topic, logs)| out.add(&[topic], logs.end));
    };
}
