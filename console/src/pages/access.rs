//! Users, ACLs and quotas.

use std::collections::BTreeMap;

use auth::sasl::Mechanism;
use auth::sasl::scram::{self, Hash};
use client::admin::protection::{Change, Object, ObjectKind};
use client::admin::{
    Acl, AclFilter, NewCredential, Operation, PatternType, Permission, QuotaEntity, ResourceType,
};
use crds::Resource;
use diagnostics::names::{check_acl, check_name, visible};
use diagnostics::text::pluralize;
use maud::{Html, html};
use wire::acl::CLUSTER_NAME;

use super::widgets::{
    action_button, ask, badge, count, empty, form_button, is_confirmed, is_searched, paginate,
    search, select, table,
};
use super::{Outcome, Page, declared};
use crate::context::Context;
use crate::http::url;
use crate::problem::{Problem, Result};

const HASHES: [Hash; 2] = [Hash::Sha256, Hash::Sha512];
/// Each quota's key and label.
const QUOTAS: [(&str, &str); 3] = [
    ("producer_byte_rate", "Produced bytes per second"),
    ("consumer_byte_rate", "Consumed bytes per second"),
    ("request_percentage", "Request time in percent"),
];

/// A list that can be narrowed, or advice if it is empty.
fn listing(ctx: &Context, noun: &str, advice: &str, content: Option<Html>) -> Html {
    html! {
        (search(ctx, &format!("Filter {noun}")))
        div.card id="list" data-live="manual" { (content.unwrap_or_else(|| empty(&format!("No {noun}"), advice))) }
    }
}

pub(crate) async fn users(ctx: &Context) -> Result<Page> {
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for credential in ctx
        .admin()
        .describe_credentials(None)
        .await?
        .into_iter()
        .filter(|it| is_searched(ctx, &it.user))
    {
        users.entry(credential.user).or_default().push(Mechanism::Scram(credential.hash).name());
    }
    let users = Vec::from_iter(users);
    let owners = ctx.admin().owners(ObjectKind::User).await?;
    let (shown, links) = paginate(ctx, &users);
    let rows = html! {
        @for (name, mechanisms) in shown {
            @let owner = owners.get(&Object::new(ObjectKind::User, name));
            @let declared = owner.filter(|it| !it.is_orphaned).map(|it| declared::show_owner(ctx, it, true));
            tr {
                td.name { strong { (visible(name)) } }
                td { @for mechanism in mechanisms { (badge("plain", mechanism)) " " } @if let Some(it) = owner.filter(|it| it.is_orphaned) { (badge("warn", &format!("created for {it}"))) } }
                td { a href=(url("/ui/acls", &[("q", &format!("User:{name}"))])) aria-label={ "ACLs of " (name) } { "ACLs" } }
                td.number[declared.is_none()] { (declared.clone().unwrap_or_else(|| action_button(ctx, "Delete", "small risky", "user/delete", &[("name", name)]))) }
            }
        }
    };
    let content = (!users.is_empty())
        .then(|| html! { (table(&["User", "Mechanisms", "Rights", ""], &rows)) (links) });
    let advice = "These are the users with a SCRAM password. Those with certificates or tokens are not stored in the cluster.";
    let fields = html! {
        label { "User" input name="name" required autocomplete="off"; }
        label { "Password" input name="password" type="password" required autocomplete="new-password"; }
    };
    Ok(Page::new("users", "Users", listing(ctx, "users", advice, content))
        .with_actions(form_button(ctx, "Set a user's password", "user/set", "Save", &fields)))
}

pub(crate) async fn set_password(ctx: &Context) -> Result<Outcome> {
    let (user, password, admin) =
        (ctx.request.required("name")?, ctx.request.required("password")?, ctx.admin());
    let exists = admin.describe_credentials(Some(user)).await.is_ok_and(|it| !it.is_empty());
    declared::check(ctx, ObjectKind::User, user, Change::ReplaceCredential).await?;
    if !exists {
        check_name("user", user).map_err(Problem::invalid)?;
    }
    if exists && !is_confirmed(ctx) {
        let consequence = html! { p { strong.name { (visible(user)) } " exists. The old password stops working, and the user's connections are closed." } };
        return Ok(ask(ctx, "Replace the password?", &consequence, "Replace the password", &[]));
    } else if ctx.session.user.as_deref() == Some(user) {
        return Err(Problem::invalid("this would end your own login halfway")
            .hint("use `klamm user set-password`"));
    }
    for hash in HASHES {
        let salt = scram::nonce(&*ctx.console.world.rng);
        let iterations = *scram::ITERATIONS.start();
        admin
            .set_credential(&NewCredential {
                user,
                hash,
                password,
                iterations,
                salt: Some(salt.as_bytes()),
            })
            .await?;
    }
    Ok(Outcome::done(format!("Set the password of {user}")))
}

pub(crate) async fn delete_user(ctx: &Context) -> Result<Outcome> {
    let user = ctx.request.required("name")?;
    declared::check(ctx, ObjectKind::User, user, Change::ReplaceCredential).await?;
    if !is_confirmed(ctx) {
        let consequence = html! { p { "This destroys the password of " strong.name { (visible(user)) } ", and closes the user's connections. ACLs and quotas stay." } };
        return Ok(ask(ctx, "Delete the user?", &consequence, "Delete the user", &[]));
    } else if ctx.session.user.as_deref() == Some(user) {
        return Err(Problem::invalid("this would end your own login halfway")
            .hint("use `klamm user delete`"));
    }
    for hash in HASHES {
        ctx.admin().delete_credential(user, hash).await?;
    }
    Ok(Outcome::done(format!("Deleted {user}")))
}

fn acl_fields(acl: &Acl) -> [(&str, &str); 7] {
    [
        ("principal", &acl.principal),
        ("permission", acl.permission.name()),
        ("operation", acl.operation.name()),
        ("type", acl.resource_type.name()),
        ("pattern", acl.pattern_type.name()),
        ("name", &acl.resource_name),
        ("host", &acl.host),
    ]
}

fn acl_of(ctx: &Context, operation: &str) -> Result<Acl> {
    let request = &ctx.request;
    let invalid = |name: &str| Problem::invalid(format_args!("{name} is not valid"));
    let (principal, resource_type) = (
        request.required("principal")?,
        ResourceType::parse(request.text("type")).ok_or_else(|| invalid("type"))?,
    );
    Ok(Acl {
        resource_type,
        resource_name: if resource_type == ResourceType::Cluster {
            request.required("name").unwrap_or(CLUSTER_NAME)
        } else {
            request.required("name")?
        }
        .to_owned(),
        pattern_type: PatternType::parse(request.text("pattern"))
            .filter(|it| *it != PatternType::Match)
            .ok_or_else(|| invalid("pattern"))?,
        principal: if principal.contains(':') {
            principal.to_owned()
        } else {
            format!("User:{principal}")
        },
        host: request.required("host").unwrap_or("*").to_owned(),
        operation: Operation::parse(operation).ok_or_else(|| invalid("operation"))?,
        permission: Permission::parse(request.text("permission"))
            .ok_or_else(|| invalid("permission"))?,
    })
}

fn resource(acl: &Acl) -> Html {
    html! { (acl.resource_type.name()) " " code.data { (visible(&acl.resource_name)) } @if acl.pattern_type == PatternType::Prefixed { " " (badge("plain", "prefix")) } }
}

pub(crate) async fn acls(ctx: &Context) -> Result<Page> {
    let mut acls = match ctx.admin().describe_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(wire::ErrorCode::SecurityDisabled) => {
            let content = empty(
                "ACLs are not enforced",
                "Every client may do everything. Turn them on with `authorization: {}` in the Cluster's spec.",
            );
            return Ok(Page::new("acls", "ACLs", html! { div.card { (content) } }));
        }
        acls => acls?,
    };
    acls.retain(|it| is_searched(ctx, &it.principal) || is_searched(ctx, &it.resource_name));
    acls.sort_by(|a, b| (&a.principal, a).cmp(&(&b.principal, b)));
    let ((shown, links), resources) = (paginate(ctx, &acls), ctx.console.environment.resources());
    let rows = html! {
        @for acl in shown {
            tr {
                td.name { (visible(&acl.principal)) }
                td { (badge(if acl.permission == Permission::Allow { "good" } else { "bad" }, acl.permission.name())) }
                td { (acl.operation.name()) }
                td { (resource(acl)) }
                td.name { (acl.host) }
                td.number {
                    @match resources.iter().find(|it| matches!(it, Resource::User(it) if it.principal() == acl.principal)) {
                        Some(user) => span.muted { "Declared by User " (user.key().name) },
                        None => (action_button(ctx, "Delete", "small risky", "acl/delete", &acl_fields(acl))),
                    }
                }
            }
        }
    };
    let content = (!acls.is_empty()).then(|| html! { (table(&["Principal", "Permission", "Operation", "Resource", "Host", ""], &rows)) (links) });
    let fields = html! {
        label { "User" input name="principal" required placeholder="alice, or * for all"; }
        div.columns {
            (select("Permission", "permission", &["Allow", "Deny"], ""))
            (select("Operation", "operation", &Operation::ALL.iter().map(|it| it.name()).collect::<Vec<_>>(), "Read"))
        }
        div.columns {
            (select("Resource", "type", &["Topic", "Group", "TransactionalId", "Cluster"], ""))
            (select("Pattern", "pattern", &["Literal", "Prefixed"], ""))
        }
        div.columns { label { "Name" input name="name" placeholder="A name, a prefix or *"; } label { "Host" input name="host" placeholder="*"; } }
    };
    let content = listing(
        ctx,
        "ACLs",
        "Without ACLs, only super users have rights, unless the cluster allows everyone by default.",
        content,
    );
    let actions = html! {
        (form_button(ctx, "Allow an application", "acl/allow", "Allow", &application_fields()))
        (form_button(ctx, "Add an ACL", "acl/add", "Add", &fields))
    };
    Ok(Page::new("acls", "ACLs", content).with_actions(actions))
}

fn application_fields() -> Html {
    html! {
        (super::widgets::hidden(&[("permission", "Allow"), ("type", "Topic")]))
        div.columns { label { "User" input name="principal" required; } (select("As", "role", &["Producer", "Consumer"], "")) }
        div.columns { label { "Topic" input name="name" required; } label { "Group, for a consumer" input name="group"; } }
        (select("These names are", "pattern", &["Literal", "Prefixed"], ""))
    }
}

pub(crate) async fn add_acl(ctx: &Context) -> Result<Outcome> {
    let request = &ctx.request;
    let mut acls = match request.text("role") {
        "" => vec![acl_of(ctx, request.text("operation"))?],
        // A topic's settings name the subjects of its schemas.
        "Producer" => {
            vec![acl_of(ctx, "Write")?, acl_of(ctx, "Describe")?, acl_of(ctx, "DescribeConfigs")?]
        }
        "Consumer" => {
            vec![acl_of(ctx, "Read")?, acl_of(ctx, "Describe")?, acl_of(ctx, "DescribeConfigs")?]
        }
        _ => return Err(Problem::invalid("role is not valid")),
    };
    if request.text("role") == "Consumer" {
        acls.push(Acl {
            resource_type: ResourceType::Group,
            resource_name: request.required("group")?.to_owned(),
            ..acls[0].clone()
        });
    }
    acls.iter().try_for_each(check_acl).map_err(Problem::invalid)?;
    ctx.admin().create_acls(&acls).await?;
    Ok(Outcome::done(format!("Added {}", pluralize(acls.len(), "ACL"))))
}

pub(crate) async fn delete_acl(ctx: &Context) -> Result<Outcome> {
    let acl = acl_of(ctx, ctx.request.text("operation"))?;
    if !is_confirmed(ctx) {
        let consequence = html! { p { "This removes " (acl.permission.name()) " " (acl.operation.name()) " on " (resource(&acl)) " for " strong.name { (visible(&acl.principal)) } "." } };
        return Ok(ask(ctx, "Delete the ACL?", &consequence, "Delete the ACL", &[]));
    }
    let filter = AclFilter {
        resource_type: Some(acl.resource_type),
        resource_name: Some(acl.resource_name),
        pattern_type: Some(acl.pattern_type),
        principal: Some(acl.principal),
        host: Some(acl.host),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    };
    Ok(Outcome::done(format!(
        "Deleted {}",
        pluralize(ctx.admin().delete_acls(&[filter]).await?.len(), "ACL")
    )))
}

fn entity_name(entity: &QuotaEntity) -> String {
    let parts = entity.iter().map(|(kind, name)| {
        name.as_ref().map_or(format!("default {kind}"), |name| format!("{kind} {}", visible(name)))
    });
    parts.collect::<Vec<_>>().join(", ")
}

pub(crate) async fn quotas(ctx: &Context) -> Result<Page> {
    let mut quotas = Vec::from_iter(ctx.admin().describe_quotas(&QuotaEntity::new()).await?);
    quotas.retain(|(entity, _)| is_searched(ctx, &entity_name(entity)));
    let (shown, links) = paginate(ctx, &quotas);
    let rows = html! {
        @for (entity, limits) in shown {
            tr {
                td.name { (entity_name(entity)) }
                td { @for (key, value) in limits {
                    div { (QUOTAS.iter().find(|(it, _)| it == key).map_or(key.as_str(), |(_, label)| label)) ": "
                        strong { @if value.fract() == 0.0 { (count(*value as i64)) } @else { (value) } }
                    }
                } }
                td.number { (action_button(ctx, "Delete", "small risky", "quota/delete", &[("entity", &serde_json::json!(entity).to_string())])) }
            }
        }
    };
    let content = (!quotas.is_empty())
        .then(|| html! { (table(&["Applies to", "Limits per broker", ""], &rows)) (links) });
    let fields = html! {
        div.columns { (select("Applies to", "kind", &["user", "client-id"], "")) label { "Name" input name="name" placeholder="The default for all"; } }
        @for (key, label) in QUOTAS { label { (label) input name=(key) type="number" min="1" placeholder="Unchanged"; } }
    };
    let content = listing(
        ctx,
        "quotas",
        "A quota slows down a client that uses more than its share of a broker.",
        content,
    );
    Ok(Page::new("quotas", "Quotas", content).with_actions(form_button(
        ctx,
        "Set a quota",
        "quota/set",
        "Save",
        &fields,
    )))
}

pub(crate) async fn set_quota(ctx: &Context) -> Result<Outcome> {
    let (request, mut changes) = (&ctx.request, Vec::new());
    let entity = QuotaEntity::from([(
        request.required("kind")?.to_owned(),
        request.required("name").ok().map(str::to_owned),
    )]);
    check_name("name", request.text("name")).map_err(Problem::invalid)?;
    for (key, _) in QUOTAS {
        changes.extend(request.number(key)?.map(|it: f64| (key, Some(it))));
    }
    if changes.is_empty() {
        return Err(Problem::invalid("set at least one limit"));
    }
    ctx.admin().alter_quotas(&entity, &changes).await?;
    Ok(Outcome::done(format!("Set the quota of {}", entity_name(&entity))))
}

pub(crate) async fn delete_quota(ctx: &Context) -> Result<Outcome> {
    let entity: QuotaEntity = serde_json::from_str(ctx.request.text("entity"))
        .map_err(|error| Problem::invalid(error.to_string()))?;
    if !is_confirmed(ctx) {
        let consequence = html! { p { "This removes all limits of " strong.name { (entity_name(&entity)) } "." } };
        return Ok(ask(ctx, "Delete the quota?", &consequence, "Delete the quota", &[]));
    }
    let limits = ctx.admin().describe_quotas(&entity).await?.remove(&entity).unwrap_or_default();
    ctx.admin()
        .alter_quotas(&entity, &limits.keys().map(|it| (it.as_str(), None)).collect::<Vec<_>>())
        .await?;
    Ok(Outcome::done(format!("Deleted the quota of {}", entity_name(&entity))))
}
