//! Tests of SASL/PLAIN, SCRAM, re-authentication and the limits on unauthenticated connections.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::cluster::run_with;

#[test]
fn only_the_right_password_logs_in_and_changing_it_closes_connections() {
    run_with(501, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        for (mechanism, hash) in [
            ("SCRAM-SHA-256", Hash::Sha256),
            ("SCRAM-SHA-512", Hash::Sha512),
            ("PLAIN", Hash::Sha256),
        ] {
            let user = |name, secret| password(cluster, mechanism, name, secret);
            set_password(cluster, "app", hash, "öld").await;
            let wrong = rejection(cluster, &user("app", "wrong")).await;
            assert!(wrong.contains("invalid username or password"), "{wrong}");
            assert_eq!(rejection(cluster, &user("unknown", "öld")).await, wrong);
            let old = connect(cluster, 2, &user("app", "öld")).await.unwrap();
            set_password(cluster, "app", hash, "öld").await;
            set_password(cluster, "other", hash, mechanism).await;
            assert!(visible_topics(&old).await.is_some());
            set_password(cluster, "app", hash, "new").await;
            assert!(old.is_closed());
            let new = connect(cluster, 3, &user("app", "new")).await.unwrap();
            assert!(Admin::new(cluster.clients()).delete_credential("app", hash).await.unwrap());
            sleep_secs(cluster, 1).await;
            assert!(new.is_closed());
        }
    });
}

#[test]
fn a_restarting_broker_never_reports_a_valid_password_as_wrong() {
    let settings =
        [&SASL[..], &[("metadata.log.max.record.bytes.between.snapshots", "1")]].concat();
    run_with(502, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.kill(1);
        cluster.wait_until_ready().await;
        app(cluster, 2).await;
        cluster.kill(2);
        cluster.kill(3);
        cluster.start(1);
        sleep_secs(cluster, 1).await;
        let valid = password(cluster, "SCRAM-SHA-256", "app", "secret");
        assert!(matches!(
            connect(cluster, 1, &valid).await,
            Err(client::Error::Disconnected { .. })
        ));
        cluster.start(2);
        cluster.start(3);
        cluster.wait_until_ready().await;
        connect(cluster, 1, &valid).await.unwrap();
    });
}

#[test]
fn a_session_ends_unless_the_same_user_re_authenticates() {
    let extra = [
        ("connections.max.reauth.ms", "3000"),
        ("sasl.jaas.config", "PlainLoginModule required user_a=x user_b=y;"),
    ];
    run_with(503, &[&SASL[..], &extra].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let user = password(cluster, "PLAIN", "a", "x");
        let (renewed, expired) =
            (connect(cluster, 1, &user).await.unwrap(), connect(cluster, 1, &user).await.unwrap());
        sleep_secs(cluster, 4).await;
        assert_eq!(log_in(&renewed, "PLAIN", "\0a\0x").await.unwrap().session_lifetime_ms, 3000);
        assert_eq!(
            (visible_topics(&renewed).await, visible_topics(&expired).await),
            (Some(vec![]), None)
        );
        assert_eq!(log_in(&renewed, "PLAIN", "\0b\0y").await.unwrap().error_code, 58);
        assert_eq!(visible_topics(&renewed).await, None);
    });
}

#[test]
fn a_credential_shadowed_by_a_static_user_is_rejected_or_reported() {
    let extra = [
        ("sasl.jaas.config", "PlainLoginModule required user_everywhere=x;"),
        (
            "listener.name.client.plain.sasl.jaas.config",
            "PlainLoginModule required user_everywhere=x user_plain=y;",
        ),
    ];
    run_with(508, &[&SASL[..], &extra].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        let credential = NewCredential {
            user: "everywhere",
            hash: Hash::Sha512,
            password: "new",
            iterations: 4096,
            salt: None,
        };
        let error = admin.set_credential(&credential).await.unwrap_err().to_string();
        assert!(error.contains("a static user has this name"), "{error}");
        // This user can move from PLAIN to SCRAM.
        set_password(cluster, "plain", Hash::Sha512, "new").await;
        connect(cluster, 1, &password(cluster, "SCRAM-SHA-512", "plain", "new")).await.unwrap();
        let warning = admin.static_user_warning("plain").await.unwrap().unwrap();
        assert!(warning.contains("for PLAIN on listener CLIENT,"), "{warning}");
        assert_eq!(admin.static_user_warning("other").await.unwrap(), None);
    });
}

#[test]
fn a_connection_gets_64_kib_and_ten_seconds_to_log_in() {
    run_with(504, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        for (frame_size, seconds) in [(65_537, 0), (65_536, 10)] {
            let started_at = cluster.simulation.elapsed();
            let mut stream = cluster
                .client
                .net
                .connect(&cluster.host(1).address().to_string(), PORT)
                .await
                .unwrap();
            stream.write_u32(frame_size).await.unwrap();
            assert!(stream.read_u8().await.is_err());
            assert_eq!((cluster.simulation.elapsed() - started_at).as_secs(), seconds);
        }
    });
}

#[test]
fn sasl_tokens_have_no_request_header_after_handshake_v0() {
    run_with(505, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        app(cluster, 1).await;
        for (message, is_accepted) in
            [(b"\0\0\0\x0b\0app\0secret", true), (b"\0\0\0\x0b\0app\0sacred", false)]
        {
            let mut stream = cluster
                .client
                .net
                .connect(&cluster.host(1).address().to_string(), PORT)
                .await
                .unwrap();
            let handshake =
                SaslHandshakeRequest { mechanism: "PLAIN".into(), ..Default::default() };
            stream
                .write_all(&wire::frame::request(&handshake, 0, 1, None).unwrap().into_bytes())
                .await
                .unwrap();
            let mut response = vec![0; stream.read_u32().await.unwrap() as usize];
            stream.read_exact(&mut response).await.unwrap();
            stream.write_all(message).await.unwrap();
            assert_eq!(stream.read_u32().await.ok(), is_accepted.then_some(0));
        }
    });
}

#[test]
fn brokers_form_a_quorum_over_sasl_only_as_super_users() {
    let settings = [
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
        (
            "listener.name.plaintext.scram-sha-512.sasl.jaas.config",
            "ScramLoginModule required username=b password=p;",
        ),
        AUTHORIZER[0],
    ];
    run_with(506, &settings, async |cluster| {
        sleep_secs(cluster, 1).await;
        assert!(cluster.start_failure(1).unwrap().contains("User:b, which must be in super.users"));
        cluster.set("super.users", "User:b");
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
    });
}

#[test]
fn deleting_own_credential_returns_a_response_and_ends_the_session() {
    use wire::alter_user_scram_credentials::request::ScramCredentialDeletion;
    run_with(507, &SASL[..3], async |cluster| {
        let connection = app(cluster, cluster.wait_until_ready().await).await;
        let deletions = vec![ScramCredentialDeletion {
            name: "app".into(),
            mechanism: 1,
            ..Default::default()
        }];
        let request = wire::AlterUserScramCredentialsRequest { deletions, ..Default::default() };
        assert_eq!(connection.send(&request, TIMEOUT).await.unwrap().results[0].error_code, 0);
        assert_eq!(visible_topics(&connection).await, None);
    });
}

#[test]
fn brokers_replace_their_connections_before_the_sessions_expire() {
    let jaas = "ScramLoginModule required username=b password=p;";
    let settings = [
        LISTENERS,
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CLIENT:SASL_PLAINTEXT"),
        ("inter.broker.listener.name", "CLIENT"),
        ("controller.quorum.voters", "1@{address-1}:9093,2@{address-2}:9093,3@{address-3}:9093"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
        ("listener.name.client.scram-sha-256.sasl.jaas.config", jaas),
        ("connections.max.reauth.ms", "5000"),
        ("klamm.http.listener", "{address}:9644"),
    ];
    run_with(6408, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        crate::topics::create_on(cluster, 1, "orders", &NODES).await;
        sleep_secs(cluster, 12).await;
        for id in NODES {
            let page = cluster.metrics(id).await;
            let bad_requests = page.lines().find(|it| it.contains("bad_request")).unwrap();
            assert!(bad_requests.ends_with(" 0"), "{bad_requests}");
        }
    });
}
