//! Tests the console's access control with raw HTTP requests. These tests need no browser.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, Perms, digest_id};
use tokio::sync::watch;

use super::TEST_TIMEOUT;
use super::fixture::{
    CONTENDER_PREFIX, ConsoleTestServer, create_with_parents, ensemble_settings, member_ports, owned_by_ann,
};

const SAME_ORIGIN: &str = "Host: localhost\r\nOrigin: http://localhost\r\n";
const OPS_LOGIN: &str = "scheme=sasl&user=ops&password=right";
const ANN_LOGIN: &str = "scheme=digest&user=ann&password=secret";

/// Logs in with `form`. Returns the request headers with the login cookie, and the CSRF token as a form field.
fn log_in(console: &ConsoleTestServer, form: &str) -> (String, String) {
    let between = |text: &str, from, to| text.split_once(from).unwrap().1.split_once(to).unwrap().0.to_owned();
    let response = console.post("login", SAME_ORIGIN, form);
    assert!(response.contains("; HttpOnly; SameSite=Strict"), "{response}");
    let headers = format!("{SAME_ORIGIN}Cookie: {}\r\n", between(&response, "set-cookie: ", ';'));
    let token = between(&console.get("", &headers), "name=\"token\" value=\"", '"');
    (headers, format!("token={}", token.replace('+', "%2B")))
}

#[track_caller]
fn assert_response(response: &str, status: &str, text: &str) {
    assert!(response.starts_with(status) && response.contains(text), "expected {status} with {text:?}: {response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_page_leaks_data_protected_by_an_acl() {
    let (console, client) = ConsoleTestServer::with_client("4lw.commands.whitelist=*\nconsole.writable=true").await;
    create_with_parents(&client, "/private", "hidden", owned_by_ann(None)).await;
    create_with_parents(&client, "/public", "", owned_by_ann(Some(Perms::READ))).await;
    let contender = format!("/private/hidden/{CONTENDER_PREFIX}-lock-");
    create_with_parents(&client, &contender, "", CreateMode::EphemeralSequential).await;
    let _watch = client.exists_and_watch("/private/hidden-too").await.unwrap();
    let (ann, bob) = (log_in(&console, ANN_LOGIN).0, log_in(&console, "scheme=digest&user=ann&password=wrong").0);
    let shows = |page: &str, headers: &str, secret: &str| {
        let response = console.get(page, headers);
        response.contains(&format!(">{secret}"))
            || response.contains(&format!("/{secret}"))
            || response.ends_with(secret)
    };
    let session = format!("session?id={:#x}", client.session_id());
    for page in
        ["tree", "tree?path=/private", "download?path=/private", "recipes", "recipes?path=/private", "usage", &session]
    {
        let is_shown = [&ann, &bob, SAME_ORIGIN].map(|headers| shows(page, headers, "hidden"));
        assert_eq!(is_shown, [true, false, false], "{page}");
    }
    for page in ["edit?path=/private", "recipe?path=/private"] {
        assert_response(&console.get(page, &bob), "403", "does not let you read it");
    }
    for page in ["tree?path=/public", "acl?path=/public", "create?path=/public"] {
        assert!(!console.get(page, &bob).contains(&digest_id("ann:secret")), "{page}");
    }
    // ACLs are not inherited, so a readable znode under an unreadable parent is shown, as it is to any client.
    assert_response(&console.get("recipes?path=/private/hidden", SAME_ORIGIN), "200", "1 holding");
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_super_user_sees_sessions_and_watches_unless_whitelisted() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let _watch = client.exists_and_watch("/zookeeper").await.unwrap();
    let (ops, ann) = (log_in(&console, OPS_LOGIN).0, log_in(&console, ANN_LOGIN).0);
    let only_ops_sees =
        |page: &str, text: &str| [&ops, &ann].map(|headers| console.get(page, headers).contains(text)) == [true, false];
    let id = format!("{:#x}", client.session_id());
    let session = format!("session?id={id}");
    assert!(only_ops_sees("sessions", &id) && only_ops_sees("tree?path=/zookeeper", &id));
    assert!(only_ops_sees(&session, "127.0.0.1"));
    create_with_parents(&client, "/owned", "", CreateMode::Ephemeral).await;
    assert_response(&console.get(&session, &ann), "200", "/owned");
    assert!(only_ops_sees(&session, "/zookeeper") && only_ops_sees(&session, "digest:ann"));
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_requires_login_csrf_token_and_same_origin() {
    let (console, client) =
        ConsoleTestServer::with_client("4lw.commands.whitelist=*\nconsole.writable=true\njute.maxbuffer=4096").await;
    let (ann, token) = log_in(&console, ANN_LOGIN);
    let create =
        |headers: &str, more: &str| console.post("create", headers, &format!("name=new&acl=world:anyone:r&{more}"));
    assert_response(&create(SAME_ORIGIN, &token), "403", "Log in first");
    assert_response(&create(&ann, ""), "403", "did not come from the console");
    assert_response(&create(&ann, &log_in(&console, ANN_LOGIN).1), "403", "did not come from the console");
    let other_site = ann.replace("//localhost", "//other.example");
    assert_response(&create(&other_site, &token), "403", "did not come from the console");
    assert_response(&create(&ann, &format!("{token}&data={}", "x".repeat(4096))), "413", "jute.maxbuffer");
    assert!(client.exists("/new").await.unwrap().is_none());
    assert_response(&create(&ann, &token), "303", "location: /console/tree?path=/new");
    // The console made the change through a temporary session and closed it, so only the test's session is left.
    assert_response(&console.get("sessions", SAME_ORIGIN), "200", "Sessions <small>1<");
    assert_response(&console.post("logout", &ann, &token), "303", "Max-Age=0");
    assert_response(&create(&ann, &token), "403", "Log in first");
    // Without a login, a form has a lower size limit, which has nothing to do with `jute.maxbuffer`.
    assert_response(&create(&ann, &format!("{token}&data={}", "x".repeat(17 << 10))), "403", "Log in first");
    console.server.stop().await;
}

/// Regression test: if the znode had been deleted meanwhile, the error page did not contain the user's input.
#[tokio::test(flavor = "multi_thread")]
async fn rejected_form_keeps_the_input_if_its_znode_is_gone() {
    let (console, _client) = ConsoleTestServer::with_client("console.writable=true").await;
    let (ann, token) = log_in(&console, ANN_LOGIN);
    let fields = "path=/gone&version=0&czxid=1&data=typed-by-ann";
    assert!(console.post("edit", &ann, &format!("{token}&{fields}")).contains("typed-by-ann</textarea>"));
    assert!(!console.post("edit", &ann, fields).contains("typed-by-ann"), "input without the CSRF token is ignored");
    console.server.stop().await;
}

/// Regression test: data below `jute.maxbuffer` was refused if the form's encoding more than tripled its size.
#[tokio::test(flavor = "multi_thread")]
async fn form_accepts_data_that_grows_when_encoded() {
    let (console, client) = ConsoleTestServer::with_client("console.writable=true\njute.maxbuffer=32768").await;
    let (ann, token) = log_in(&console, ANN_LOGIN);
    for (encoding, data) in [("text", "%0D%0A".repeat(30_000)), ("base64", "%2F".repeat(40_000))] {
        let form = format!("{token}&name={encoding}&acl=world:anyone:r&encoding={encoding}&data={data}");
        assert_response(&console.post("create", &ann, &form), "303", "");
        assert_eq!(client.get_data(&format!("/{encoding}")).await.unwrap().0.len(), 30_000);
    }
    console.server.stop().await;
}

/// Regression test: a form carried only the version, which starts at 0 again in a recreated znode. The console then
/// changed or deleted a znode that the user had never seen.
#[tokio::test(flavor = "multi_thread")]
async fn form_is_refused_if_its_znode_was_recreated() {
    let (console, client) = ConsoleTestServer::with_client("console.writable=true").await;
    let (ann, _) = log_in(&console, ANN_LOGIN);
    let hidden_fields = |html: &str| {
        let fields = html.split("type=\"hidden\" name=\"").skip(1).map(|rest| rest.split_once("\">").unwrap().0);
        fields.map(|field| field.replace("\" value=\"", "=").replace('+', "%2B") + "&").collect::<String>()
    };
    for page in ["edit", "acl", "delete"] {
        let open = || console.get(&format!("{page}?path=/{page}"), &ann);
        let submit = |html: &str| console.post(page, &ann, &(hidden_fields(html) + "acl=world:anyone:r"));
        let path = create_with_parents(&client, &format!("/{page}"), "old", CreateMode::Persistent).await;
        let stale = open();
        client.delete(&path, Version::Any).await.unwrap();
        create_with_parents(&client, &path, "new", CreateMode::Persistent).await;
        let rejected = submit(&stale);
        assert_response(&rejected, "409", "the znode was modified");
        assert_response(&submit(&rejected), "409", "the znode was modified");
        assert_response(&submit(&open()), "303", "");
    }
    console.server.stop().await;
}

/// Regression test: the czxid check was skipped if the user could not read the recreated znode.
#[tokio::test(flavor = "multi_thread")]
async fn form_does_not_delete_an_unreadable_recreated_znode() {
    let (console, client) = ConsoleTestServer::with_client("console.writable=true").await;
    let (bob, token) = log_in(&console, "scheme=digest&user=bob&password=secret");
    let czxid = client.create("/a", "old", CreateMode::Persistent).await.unwrap().stat.czxid.0;
    client.delete("/a", Version::Any).await.unwrap();
    client.create("/a", "new", owned_by_ann(None)).await.unwrap();
    let response = console.post("delete", &bob, &format!("{token}&path=/a&version=0&czxid={czxid}"));
    assert!(client.exists("/a").await.unwrap().is_some(), "{response}");
    console.server.stop().await;
}

/// Regression test: a lagging follower still had the old czxid, so its console deleted the recreated znode.
#[tokio::test(flavor = "multi_thread")]
async fn lagging_follower_refuses_the_form_of_a_recreated_znode() {
    let ports = member_ports();
    let settings = |ports| ensemble_settings(ports) + "localSessionsEnabled=true";
    // With equal histories, the member with the higher id becomes leader.
    let first = ConsoleTestServer::start_member(1, &settings(ports)).await;
    let leader = ConsoleTestServer::start_member(2, &settings(ports)).await;
    let client = leader.client().await;
    let czxid = client.create("/a", "old", CreateMode::Persistent).await.unwrap().stat.czxid.0;
    let (link, mut proxied) = (watch::Sender::new(true), ports);
    proxied[1][0] = start_proxy(ports[1][0], link.subscribe()).await;
    let follower = ConsoleTestServer::start_member(3, &settings(proxied)).await;
    follower.client().await.sync("/a").await.unwrap();
    let (ann, token) = log_in(&follower, ANN_LOGIN);
    link.send_replace(false);
    client.delete("/a", Version::Any).await.unwrap();
    client.create("/a", "new", CreateMode::Persistent).await.unwrap();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(500)).await;
        link.send_replace(true);
    });
    let response = follower.post("delete", &ann, &format!("{token}&path=/a&version=0&czxid={czxid}"));
    assert_response(&response, "409", "the znode was modified");
    for console in [follower, first, leader] {
        console.server.stop().await;
    }
}

/// Starts a proxy for the port `target` that forwards data only while `is_open` is true. Returns the proxy's port.
async fn start_proxy(target: u16, mut is_open: watch::Receiver<bool>) -> u16 {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut inbound, _)) = listener.accept().await {
            let Ok(mut outbound) = tokio::net::TcpStream::connect(("127.0.0.1", target)).await else { continue };
            let mut copy = Box::pin(tokio::io::copy_bidirectional(&mut inbound, &mut outbound));
            while is_open.wait_for(|is_open| *is_open).await.is_ok() {
                tokio::select! {
                    biased;
                    Ok(()) = is_open.changed() => {}
                    _ = &mut copy => break,
                }
            }
        }
    });
    port
}

#[tokio::test(flavor = "multi_thread")]
async fn console_is_read_only_by_default_even_for_the_super_user() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    create_with_parents(&client, "/private", "kept", owned_by_ann(None)).await;
    let response = console.post("login", SAME_ORIGIN, "scheme=sasl&user=ops&password=wrong");
    assert_response(&response, "403", "password is wrong");
    let (ops, token) = log_in(&console, OPS_LOGIN);
    let response = console.post("delete", &ops, &format!("{token}&path=/private&version=0"));
    assert_response(&response, "403", "console.writable");
    assert_response(&console.get("tree?path=/private", &ops), "200", "kept");
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn console_rejects_unknown_hosts_and_enforces_required_auth() {
    let console =
        ConsoleTestServer::start("console.hosts=zk.example\nenforce.auth.enabled=true\nenforce.auth.schemes=digest")
            .await;
    for (host, status) in [("ZK.example:80", "200"), ("[::1]:80", "200"), ("other.example", "421")] {
        assert_response(&console.get("login", &format!("Host: {host}\r\n")), status, "default-src 'none'");
    }
    let (ann, _) = log_in(&console, ANN_LOGIN);
    for page in ["", "tree", "download", "recipes", "usage"] {
        assert_response(&console.get(page, SAME_ORIGIN), "403", "Log in first");
        assert_response(&console.get(page, &ann), "200", "");
    }
    let response = console.post("login", SAME_ORIGIN, &format!("{ANN_LOGIN}&next=http://other.example"));
    assert_response(&response, "303", "location: /console/\r");
    console.server.stop().await;
    let console = ConsoleTestServer::start("console.enabled=false").await;
    assert_response(&console.get("", SAME_ORIGIN), "404", "");
    console.server.stop().await;
}

/// Regression test: with `ip` as the only enforced scheme, the console refused every user, because console users have
/// no `ip` identity.
#[tokio::test(flavor = "multi_thread")]
async fn console_needs_no_login_if_only_ip_is_enforced() {
    let console = ConsoleTestServer::start("enforce.auth.enabled=true\nenforce.auth.schemes=ip").await;
    assert_response(&console.get("tree", SAME_ORIGIN), "200", "");
    let (ann, _) = log_in(&console, ANN_LOGIN);
    assert_response(&console.get("tree", &ann), "200", "");
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn actions_need_the_super_user_a_token_and_a_writable_console() {
    for is_writable in [false, true] {
        let (console, client) = ConsoleTestServer::with_client(&format!("console.writable={is_writable}")).await;
        let (ann, ann_token) = log_in(&console, ANN_LOGIN);
        let (ops, token) = log_in(&console, OPS_LOGIN);
        let fields = format!("id={:#x}&identity=digest:ann&rate=1", client.session_id());
        let other_site = ops.replace("http://localhost", "http://example.com");
        for page in ["end-session", "move-leader", "snapshot", "limit", "unlimit"] {
            let post = |headers: &str, token: &str| console.post(page, headers, &format!("{token}&{fields}"));
            if is_writable {
                assert_response(&post(&ann, &ann_token), "403", "Only the super user");
                assert_response(&post(&ops, &ann_token), "403", "did not come from the console");
                assert_response(&post(&other_site, &token), "403", "did not come from the console");
                // Opening the link only asks for confirmation.
                assert_response(&console.get(&format!("{page}?{token}&{fields}"), &ops), "200", "Cancel");
            } else {
                assert_response(&post(&ops, &token), "403", "This console is read-only");
            }
        }
        assert!(!console.get("activity", &ann).contains("Take a snapshot"));
        assert_eq!(console.get("activity", &ops).contains("Take a snapshot"), is_writable);
        client.sync("/").await.unwrap();
        console.server.stop().await;
    }
}

/// Regression test: an evicted connection kept its slot until its page was rendered. A full port therefore stopped
/// accepting for a second, and then closed the new connection, such as a health probe.
#[test]
fn connection_that_waits_for_a_page_gives_way_to_a_probe() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().max_blocking_threads(1).build();
    runtime.unwrap().block_on(async {
        let console = ConsoleTestServer::start("admin.maxConnections=1").await;
        let get = |path: &str| {
            let mut stream = TcpStream::connect(console.http).unwrap();
            stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
            let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
            stream.write_all(request.as_bytes()).unwrap();
            stream
        };
        // Pages are rendered on the blocking pool, so none finishes while its only thread is busy.
        let (release, blocked) = std::sync::mpsc::channel::<()>();
        let _busy = tokio::task::spawn_blocking(move || blocked.recv());
        let _page = get("/console/");
        // Give the server time to read the request. If it needs longer, the test passes without checking the bug.
        tokio::time::sleep(Duration::from_millis(200)).await;
        let mut response = String::new();
        let read = get("/livez").read_to_string(&mut response);
        assert!(response.starts_with("HTTP/1.1 200"), "{read:?}: {response}");
        drop(release);
        console.server.stop().await;
    });
}

/// Regression test: a missing ancestor counted as readable, so deleting a protected subtree revealed its paths.
#[tokio::test(flavor = "multi_thread")]
async fn paths_below_a_deleted_znode_stay_hidden() {
    let (console, client) = ConsoleTestServer::with_client("4lw.commands.whitelist=*").await;
    create_with_parents(&client, "/private", "", owned_by_ann(None)).await;
    create_with_parents(&client, "/private/secret", "x".repeat(1000), owned_by_ann(None)).await;
    let _watch = client.exists_and_watch("/private/secret-too").await.unwrap();
    let session = format!("session?id={:#x}", client.session_id());
    let leaks = || ["usage", &session].map(|page| console.get(page, SAME_ORIGIN).contains("/secret"));
    assert_eq!(leaks(), [false, false]);
    for path in ["/private/secret", "/private"] {
        client.delete(path, Version::Any).await.unwrap();
    }
    assert_eq!(leaks(), [false, false], "after the deletion");
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_of_a_readable_znode_is_shown_below_an_unreadable_parent() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    create_with_parents(&client, "/private", "", owned_by_ann(None)).await;
    create_with_parents(&client, "/private/open", "", CreateMode::Ephemeral).await;
    let page = console.get(&format!("session?id={:#x}", client.session_id()), SAME_ORIGIN);
    assert_response(&page, "200", "Last seen");
    assert!(!page.contains("/private/open"), "{page}");
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn session_page_hides_digest_credentials_without_a_user() {
    let console = ConsoleTestServer::start("").await;
    let builder = menagerie_core::client::Client::builder().hosts(console.server.address().to_string());
    let client = builder.wait_for_servers().auth("digest", "only-a-password").connect().await.unwrap();
    client.exists("/").await.unwrap();
    let (ops, _) = log_in(&console, OPS_LOGIN);
    let page = console.get(&format!("session?id={:#x}", client.session_id()), &ops);
    assert!(page.contains("digest:") && !page.contains("only-a-password"), "{page}");
    console.server.stop().await;
}
