//! Tests of TLS: client certificates, certificate reloading, and the migration from plaintext.

use auth::ca::{self, Identity, Validity};

use super::*;
use crate::cluster::run_with;

const ALWAYS_VALID: Validity = Validity { not_before_ms: 0, not_after_ms: 4_000_000_000_000 };
pub(crate) const TLS: [(&str, &str); 7] = [
    LISTENERS,
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CLIENT:SSL"),
    ("ssl.keystore.location", "/keystore"),
    ("ssl.truststore.location", "/ca"),
    ("klamm.ssl.revoked.location", "/revoked"),
    ("ssl.client.auth", "required"),
    ("ssl.principal.mapping.rules", "RULE:CN=(.*)/$1/L"),
];

/// Gives the brokers a new CA, and a certificate from it.
pub(crate) fn install(cluster: &Cluster, name: &str) -> Identity {
    let ca = ca::create(name, ALWAYS_VALID).unwrap();
    let identity = ca::issue(
        &ca,
        "broker",
        &NODES.map(|id| cluster.host(id).address().to_string()),
        ALWAYS_VALID,
    )
    .unwrap();
    write(cluster, "/keystore", &(identity.key + &identity.certificate));
    write(cluster, "/ca", &ca.certificate);
    write(cluster, "/revoked", "");
    ca
}

fn client(cluster: &Cluster, trusted: &Identity, identity: Option<&Identity>) -> ClientSecurity {
    let (chain, key) = identity.map_or(("", ""), |it| (&it.certificate, &it.key));
    security(
        cluster,
        &[
            ("security.protocol", "SSL"),
            ("ssl.ca.pem", &trusted.certificate),
            ("ssl.certificate.pem", chain),
            ("ssl.key.pem", key),
        ],
    )
}

fn issue(ca: &Identity, not_after_ms: i64) -> Identity {
    ca::issue(ca, "App", &[], Validity { not_after_ms, ..ALWAYS_VALID }).unwrap()
}

#[test]
fn both_sides_reject_missing_foreign_and_expired_certificates() {
    run_with(521, &[&TLS[..], &AUTHORIZER].concat(), async |cluster| {
        let (ca, foreign) = (install(cluster, "ca"), ca::create("foreign", ALWAYS_VALID).unwrap());
        cluster.wait_until_ready().await;
        let valid = client(cluster, &ca, Some(&issue(&ca, i64::MAX)));
        for (security, expected) in [
            (client(cluster, &ca, None), "requires a client certificate"),
            (client(cluster, &ca, Some(&issue(&foreign, i64::MAX))), "does not trust the CA"),
            (client(cluster, &ca, Some(&issue(&ca, 1000))), "Expired"),
            (client(cluster, &foreign, None), "not signed by a trusted CA"),
            (
                ClientSecurity { server_name: Some("other".into()), ..valid.clone() },
                "not valid for name",
            ),
            (ClientSecurity::default(), "the listener uses TLS"),
        ] {
            let error = rejection(cluster, &security).await;
            assert!(error.contains(expected), "{expected}: {error}");
        }
        crate::topics::create_on(cluster, 1, "orders", &[1]).await;
        allow(cluster, Operation::All, ResourceType::Topic, "orders").await;
        let connection = connect(cluster, 1, &valid).await.unwrap();
        connection
            .send_with_version(&produce_request("orders", 900_000), 12, TIMEOUT)
            .await
            .unwrap();
        let read =
            connection.send_with_version(&fetch_request("orders"), 12, TIMEOUT).await.unwrap();
        assert!(read.responses[0].partitions[0].records.as_ref().unwrap().len() > 900_000);
    });
}

#[test]
fn expiry_revocation_and_new_files_apply_without_a_restart() {
    run_with(522, &TLS, async |cluster| {
        let ca = install(cluster, "old");
        cluster.wait_until_ready().await;
        let users = [cluster.client.clock.wall_ms() + 2000, i64::MAX, i64::MAX]
            .map(|until| issue(&ca, until));
        let mut open = Vec::new();
        for user in &users {
            open.push(connect(cluster, 1, &client(cluster, &ca, Some(user))).await.unwrap());
        }
        let closed = async || {
            sleep_secs(cluster, 3).await;
            open.iter().map(Connection::is_closed).collect::<Vec<_>>()
        };
        assert_eq!(closed().await, [true, false, false]);
        write(
            cluster,
            "/revoked",
            &auth::Certificate::parse_pem(users[1].certificate.as_bytes()).unwrap()[0].sha256,
        );
        assert_eq!(closed().await, [true, true, false]);
        rejection(cluster, &client(cluster, &ca, Some(&users[1]))).await;
        write(cluster, "/keystore", &format!("{}{}", ca.key, users[2].certificate));
        cluster.kill(3);
        cluster.start(3);
        assert_eq!(closed().await, [true, true, false]);
        assert!(cluster.start_failure(3).unwrap().contains("does not match"));
        connect(cluster, 1, &client(cluster, &ca, Some(&users[2]))).await.unwrap();
        let new = install(cluster, "new");
        assert_eq!(closed().await, [true; 3]);
        connect(cluster, 1, &client(cluster, &new, Some(&issue(&new, i64::MAX)))).await.unwrap();
    });
}

#[test]
fn revoking_a_ca_rejects_the_certificates_that_it_issued() {
    run_with(524, &TLS, async |cluster| {
        let broker_ca = install(cluster, "brokers");
        // The intermediate CA is only in the client's chain.
        let mut params = rcgen::CertificateParams::default();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.not_before = rcgen::date_time_ymd(1970, 1, 1);
        let [root_key, key] = [(); 2].map(|()| rcgen::KeyPair::generate().unwrap());
        let root = params.self_signed(&root_key).unwrap().pem();
        let issuer = rcgen::Issuer::new(params.clone(), root_key);
        params.distinguished_name.push(rcgen::DnType::CommonName, "intermediate");
        let certificate = params.signed_by(&key, &issuer).unwrap().pem();
        let intermediate = Identity { certificate, key: key.serialize_pem() };
        let mut user = issue(&intermediate, i64::MAX);
        user.certificate += &intermediate.certificate;
        write(cluster, "/ca", &root);
        cluster.wait_until_ready().await;
        let user = client(cluster, &broker_ca, Some(&user));
        for revoked in [&intermediate.certificate, &root] {
            write(cluster, "/revoked", "");
            sleep_secs(cluster, 3).await;
            let open = connect(cluster, 1, &user).await.unwrap();
            let parsed = auth::Certificate::parse_pem(revoked.as_bytes()).unwrap();
            write(cluster, "/revoked", &parsed[0].sha256);
            sleep_secs(cluster, 3).await;
            assert!(open.is_closed());
            rejection(cluster, &user).await;
        }
    });
}

#[test]
fn acls_for_escaped_and_unescaped_certificate_subjects_apply_on_every_broker() {
    run_with(525, &[&TLS[..6], &AUTHORIZER].concat(), async |cluster| {
        let ca = install(cluster, "ca");
        cluster.wait_until_ready().await;
        let acl = |user: &str, pattern_type, name: &str, permission| Acl {
            resource_type: ResourceType::Topic,
            resource_name: name.into(),
            pattern_type,
            principal: format!("User:{user}"),
            host: "*".into(),
            operation: Operation::All,
            permission,
        };
        let acls = [
            acl(r"CN=a\=b", PatternType::Prefixed, "java", Permission::Allow),
            acl("CN=a=b", PatternType::Prefixed, "legacy", Permission::Allow),
            acl("CN=a=b", PatternType::Prefixed, "java.denied", Permission::Deny),
            acl(r"CN=a\=b", PatternType::Prefixed, "legacy.denied", Permission::Deny),
        ];
        Admin::new(cluster.clients()).create_acls(&acls).await.unwrap();
        sleep_secs(cluster, 1).await;
        let user = client(cluster, &ca, Some(&ca::issue(&ca, "a=b", &[], ALWAYS_VALID).unwrap()));
        // Two of the brokers forward the request to the controller.
        for id in NODES {
            let connection = connect(cluster, id, &user).await.unwrap();
            for (prefix, code) in
                [("java", 0), ("legacy", 0), ("java.denied", 29), ("legacy.denied", 29)]
            {
                let name = format!("{prefix}{id}");
                assert_eq!(create_topic(&connection, &name, &[]).await, code, "{name}");
            }
        }
    });
}

#[test]
fn brokers_move_to_tls_while_replicating() {
    let extra = [
        ("listener.security.protocol.map", "PLAINTEXT:SSL,CLIENT:PLAINTEXT"),
        ("klamm.ssl.migration.file", "/stage"),
        ("min.insync.replicas", "3"),
    ];
    run_with(523, &[&TLS[..], &extra].concat(), async |cluster| {
        install(cluster, "ca");
        write(cluster, "/stage", "accept");
        let controller = cluster.wait_until_ready().await;
        crate::topics::create_on(cluster, 1, "orders", &NODES).await;
        let producer = connect(cluster, 1, &ClientSecurity::default()).await.unwrap();
        for (stage, stays_open, is_accepted) in
            [("accept", true, true), ("connect", false, true), ("require\n", false, false)]
        {
            let plaintext = cluster.connect(1).await.unwrap();
            write(cluster, "/stage", stage);
            for _ in 0..7 {
                sleep_secs(cluster, 1).await;
                let response = producer
                    .send_with_version(&produce_request("orders", 100), 12, TIMEOUT)
                    .await
                    .unwrap();
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{stage}");
            }
            assert_eq!(
                (!plaintext.is_closed(), cluster.connect(1).await.is_ok()),
                (stays_open, is_accepted),
                "{stage}"
            );
        }
        assert_eq!(cluster.leader(), Some(controller));
    });
}
