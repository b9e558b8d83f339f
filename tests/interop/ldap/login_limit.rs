//! The limit on password guesses, for LDAP users.

use std::net::Ipv4Addr;

use super::slapd::Slapd;
use super::{OPS_MAPPING, ada_and_bob, can_read, log_in, token};

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn block_rejects_cached_password_and_other_spellings() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    let cluster = slapd.node(&[], OPS_MAPPING).await;
    let session = token(&cluster, "ada").await;
    // OpenLDAP takes the fullwidth letters for their ASCII equivalents.
    let spellings = ["ada", "ADA", "%EF%BD%81da", "ad%EF%BD%81", "%EF%BD%81d%EF%BD%81"];
    assert!(log_in(&cluster, "a%EF%BD%84a", "secret").await.is_some());
    for (guess, name) in spellings.iter().cycle().take(10).enumerate() {
        assert_eq!(log_in(&cluster, name, &format!("guess{guess}")).await, None);
    }
    for name in spellings {
        assert_eq!(log_in(&cluster, name, "secret").await, None, "{name}");
    }
    let read = "/nacos/v1/cs/configs?dataId=a&group=g&tenant=dev&username=ada&password=secret";
    assert_eq!(cluster.client(0).get_path(read).await.unwrap().status, 403);

    assert!(can_read(&cluster, &session, "dev").await);
    let elsewhere = cluster.client(0).with_source_ip(Ipv4Addr::new(127, 0, 0, 2));
    for name in spellings {
        let path = format!("/nacos/v1/auth/login?username={name}&password=secret");
        assert_eq!(elsewhere.call("POST", &path).await.unwrap().status, 200, "{name}");
    }
}
