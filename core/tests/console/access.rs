//! What the console refuses, whatever a page offers. No browser is needed.

use menagerie_core::wire::{CreateMode, Perms, digest_id};

use super::site::{CONTENDER, Site, anns, make};

const OWN: &str = "Host: localhost\r\nOrigin: http://localhost\r\n";
const ANN: &str = "scheme=digest&user=ann&password=secret";

/// The headers of who has logged in so, and the token for their forms.
fn log_in(site: &Site, form: &str) -> (String, String) {
    let between = |text: &str, from, to| text.split_once(from).unwrap().1.split_once(to).unwrap().0.to_owned();
    let response = site.send("POST", "login", OWN, form);
    assert!(response.contains("; HttpOnly; SameSite=Strict"), "{response}");
    let headers = format!("{OWN}Cookie: {}\r\n", between(&response, "set-cookie: ", ';'));
    let token = between(&site.send("GET", "", &headers, ""), "name=\"token\" value=\"", '"');
    (headers, format!("token={}", token.replace('+', "%2B")))
}

#[track_caller]
fn check(response: &str, status: &str, text: &str) {
    assert!(response.starts_with(status) && response.contains(text), "not {status} with {text:?}: {response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_page_shows_what_an_acl_hides() {
    let site = Site::start("4lw.commands.whitelist=*\nconsole.writable=true").await;
    let client = site.client().await;
    make(&client, "/private", "hidden", anns(None)).await;
    make(&client, "/public", "", anns(Some(Perms::READ))).await;
    make(&client, &format!("/private/hidden/{CONTENDER}-lock-"), "", CreateMode::EphemeralSequential).await;
    let _watch = client.exists_and_watch("/private/hidden-too").await.unwrap();
    let (ann, bob) = (log_in(&site, ANN).0, log_in(&site, "scheme=digest&user=ann&password=wrong").0);
    let shows = |page: &str, who: &str, secret: &str| {
        let response = site.send("GET", page, who, "");
        response.contains(&format!(">{secret}"))
            || response.contains(&format!("/{secret}"))
            || response.ends_with(secret)
    };
    let session = format!("session?id={:#x}", client.session_id());
    for page in
        ["tree", "tree?path=/private", "download?path=/private", "recipes", "recipes?path=/private", "usage", &session]
    {
        assert_eq!([&ann, &bob, OWN].map(|who| shows(page, who, "hidden")), [true, false, false], "{page}");
    }
    for page in ["edit?path=/private", "recipe?path=/private"] {
        check(&site.send("GET", page, &bob, ""), "403", "does not let you read it");
    }
    for page in ["tree?path=/public", "acl?path=/public", "create?path=/public"] {
        assert!(!site.send("GET", page, &bob, "").contains(&digest_id("ann:secret")), "{page}");
    }
    // As a client may read what is open below what is not.
    check(&site.send("GET", "recipes?path=/private/hidden", OWN, ""), "200", "1 holding");
    site.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_and_watches_are_listed_for_the_super_user_alone_unless_their_words_are_allowed() {
    let site = Site::start("").await;
    let client = site.client().await;
    let _watch = client.exists_and_watch("/zookeeper").await.unwrap();
    let (ops, ann) = (log_in(&site, "scheme=sasl&user=ops&password=right").0, log_in(&site, ANN).0);
    let is_for_ops_alone = |page: &str, text: &str| {
        [&ops, &ann].map(|who| site.send("GET", page, who, "").contains(text)) == [true, false]
    };
    let id = format!("{:#x}", client.session_id());
    let session = format!("session?id={id}");
    assert!(is_for_ops_alone("sessions", &id) && is_for_ops_alone("tree?path=/zookeeper", &id));
    assert!(is_for_ops_alone(&session, "127.0.0.1"));
    make(&client, "/owned", "", CreateMode::Ephemeral).await;
    check(&site.send("GET", &session, &ann, ""), "200", "/owned");
    assert!(is_for_ops_alone(&session, "/zookeeper") && is_for_ops_alone(&session, "digest:ann"));
    site.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_needs_a_login_its_token_and_the_consoles_own_origin() {
    let site = Site::start("4lw.commands.whitelist=*\nconsole.writable=true\njute.maxbuffer=4096").await;
    let client = site.client().await;
    let (ann, token) = log_in(&site, ANN);
    let create =
        |who: &str, more: &str| site.send("POST", "create", who, &format!("name=new&acl=world:anyone:r&{more}"));
    check(&create(OWN, &token), "403", "Log in first");
    check(&create(&ann, ""), "403", "did not come from the console");
    check(&create(&ann, &log_in(&site, ANN).1), "403", "did not come from the console");
    check(&create(&ann.replace("//localhost", "//other.example"), &token), "403", "did not come from the console");
    check(&create(&ann, &format!("{token}&data={}", "x".repeat(4096))), "413", "jute.maxbuffer");
    assert!(client.exists("/new").await.unwrap().is_none());
    check(&create(&ann, &token), "303", "location: /console/tree?path=/new");
    // The session of the change is closed.
    check(&site.send("GET", "sessions", OWN, ""), "200", "Sessions <small>1<");
    check(&site.send("POST", "logout", &ann, &token), "303", "Max-Age=0");
    check(&create(&ann, &token), "403", "Log in first");
    site.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_is_read_only_by_default_even_for_the_super_user() {
    let site = Site::start("").await;
    let client = site.client().await;
    make(&client, "/private", "kept", anns(None)).await;
    check(&site.send("POST", "login", OWN, "scheme=sasl&user=ops&password=wrong"), "403", "password is wrong");
    let (ops, token) = log_in(&site, "scheme=sasl&user=ops&password=right");
    check(&site.send("POST", "delete", &ops, &format!("{token}&path=/private&version=0")), "403", "console.writable");
    check(&site.send("GET", "tree?path=/private", &ops, ""), "200", "kept");
    site.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_answers_only_under_known_names_and_demands_the_login_that_clients_need() {
    let site = Site::start("console.hosts=zk.example\nenforce.auth.enabled=true\nenforce.auth.schemes=digest").await;
    for (host, status) in [("ZK.example:80", "200"), ("[::1]:80", "200"), ("other.example", "421")] {
        check(&site.send("GET", "login", &format!("Host: {host}\r\n"), ""), status, "default-src 'none'");
    }
    let (ann, _) = log_in(&site, ANN);
    for page in ["", "tree", "download", "recipes", "usage"] {
        check(&site.send("GET", page, OWN, ""), "403", "Log in first");
        check(&site.send("GET", page, &ann, ""), "200", "");
    }
    check(
        &site.send("POST", "login", OWN, &format!("{ANN}&next=http://other.example")),
        "303",
        "location: /console/\r",
    );
    site.server.stop().await;
    let site = Site::start("console.enabled=false").await;
    check(&site.send("GET", "", OWN, ""), "404", "");
    site.server.stop().await;
}
