//! Handles RestartCheck (API key 10003): predicts the impact of restarting the given brokers.

use broker_base::errors::KafkaCode;
use broker_cluster::controller::voters;
use engine::metadata::{Decision, RestartCheck, RestartImpact};
use engine::{BrokerId, TopicPartition};
use wire::restart_check::response::{AffectedTopic, RestartImpact as WireImpact};
use wire::{ErrorCode, RestartCheckRequest, RestartCheckResponse};

use super::super::context::RequestContext;
use super::super::topics::by_topic;
use super::super::{error_message, error_number};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: RestartCheckRequest,
) -> RestartCheckResponse {
    let voters = voters(ctx.controller()).await;
    let broker_ids = request.broker_ids.iter().copied().map(BrokerId).collect();
    let decision = ctx.controller().control.decide(move |controller| Decision {
        records: Vec::new(),
        reply: controller.disruptions().restart_check(&broker_ids, &voters),
    });
    let error_response = |code: ErrorCode, reason: &dyn std::fmt::Display| RestartCheckResponse {
        error_code: error_number(code),
        error_message: error_message(&reason),
        ..Default::default()
    };
    match decision.await {
        Ok(Ok(check)) => to_response(check),
        Ok(Err(unknown)) => {
            error_response(unknown.code(), &format_args!("broker {} is not registered", unknown.id))
        }
        Err(error) => error_response(error.code(), &error),
    }
}

fn to_response(check: RestartCheck) -> RestartCheckResponse {
    let is_ok = check.is_ok();
    let mut impacts = describe_impact(check.impact, false);
    impacts.extend(describe_impact(check.accepted, true));
    RestartCheckResponse { error_message: None, is_ok, impacts, ..Default::default() }
}

fn describe_impact(impact: RestartImpact, is_accepted: bool) -> Vec<WireImpact> {
    let RestartImpact { data_loss, unavailable, under_min_isr, loses_quorum } = impact;
    let lists = [(0, data_loss), (1, unavailable), (2, under_min_isr)];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
    let mut impacts: Vec<WireImpact> = lists
        .map(|(kind, list)| WireImpact {
            kind,
            is_accepted,
            topics: topics(list),
            ..Default::default()
        })
        .collect();
    if loses_quorum {
        impacts.push(WireImpact { kind: 3, is_accepted, ..Default::default() });
    }
    impacts
}

fn topics(partitions: Vec<TopicPartition>) -> Vec<AffectedTopic> {
    let keyed = partitions.into_iter().map(|it| ((it.topic.to_string(), it.partition), ()));
    let topics = by_topic(keyed).into_iter().map(|(name, partitions)| AffectedTopic {
        name,
        partitions: partitions.into_iter().map(|(index, ())| index).collect(),
        ..Default::default()
    });
    topics.collect()
}
