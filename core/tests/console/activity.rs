//! Tests the activity page and the operator actions in a browser, on an ensemble of three.

use std::assert_matches;
use std::time::Duration;

use menagerie_core::client::Version;
use menagerie_core::server::ZabRole;
use menagerie_core::wire::CreateMode;

use super::browser::HeadlessBrowser;
use super::fixture::{ConsoleTestServer, create_with_parents, ensemble_settings, member_ports};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts Chromium; `just verify` runs it"]
async fn activity_page_ranks_the_traffic_of_other_members_and_offers_actions() {
    let Some(browser) = &mut HeadlessBrowser::start() else { return };
    let settings = ensemble_settings(member_ports());
    // With equal histories, the member with the higher id becomes leader.
    let (first, second) =
        (ConsoleTestServer::start_member(1, &settings).await, ConsoleTestServer::start_member(2, &settings).await);
    let (client, holder) = (second.client().await, second.client().await);
    let third = ConsoleTestServer::start_member(3, &settings).await;
    create_with_parents(&holder, "/held", "", CreateMode::Ephemeral).await;
    for path in ["/read/often", "/written"] {
        create_with_parents(&client, path, "", CreateMode::Persistent).await;
    }
    let traffic = tokio::spawn(async move {
        loop {
            for _ in 0..5 {
                drop(client.get_data("/read/often").await);
            }
            drop(client.set_data("/written", "x", Version::Any).await);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });

    browser.open(&first.url("snapshot"));
    for (field, value) in [("scheme", "sasl"), ("user", "ops"), ("password", "right")] {
        browser.fill(field, value);
    }
    browser.click("Log in");
    browser.check_page("confirm");
    browser.click("Take a snapshot");
    browser.wait_for_text(&["Member 1 wrote"]);
    browser.click("Activity");
    browser.wait_for_text(&["server.1 this one follower", "server.2 leader", "server.3 follower"]);
    browser.wait_for_text(&["Paths Path", "/read/often", "/written"]);
    browser.wait("document.querySelectorAll('.plot path[d^=M]').length === 6 * 3");
    browser.check_page("activity");
    check_sorting(browser);

    browser.click("Limit");
    browser.fill("rate", "1000");
    browser.click("Limit this identity");
    browser.click("Back to Activity");
    browser.wait_for_text(&["Rate limits", "digest:ann 1,000"]);
    browser.click("Remove");
    browser.click("Remove this limit");
    browser.wait_for_text(&["digest:ann is no longer limited"]);

    browser.open(&first.url(&format!("session?id={:#x}", holder.session_id())));
    browser.click("End session");
    browser.wait_for_text(&["Ephemeral znodes to delete: 1."]);
    browser.click("End this session");
    browser.wait_for_text(&["has ended"]);
    assert!(first.client().await.exists("/held").await.unwrap().is_none());

    browser.click("Activity");
    browser.click("Move the leader");
    browser.fill("to", "1");
    browser.click("Move the leader");
    browser.wait_for_text(&["The leader moved from member 2 to member 1"]);
    assert_matches!(first.server.role(), ZabRole::Leading { .. });
    traffic.abort();
    for member in [third, second, first] {
        member.server.stop().await;
    }
}

fn check_sorting(browser: &mut HeadlessBrowser) {
    // `click` chooses the last link with this text, which is the column header in the table of paths.
    browser.click("Writes/s");
    browser.wait_for_text(&["Paths Path", "/written", "/read/often"]);
    // Wait for an automatic refresh, which removes this attribute. The refresh must keep the sort order.
    browser.eval("document.querySelector('#paths').dataset.stale = 1");
    browser.wait("!document.querySelector('#paths').dataset.stale");
    assert_eq!(browser.eval("document.querySelector('#paths [aria-sort=descending]').textContent"), "Writes/s");
    browser.click("Writes/s");
    browser.wait_for_text(&["Paths Path", "/read/often", "/written"]);
}

/// Regression test: the console said "Healthy" although it could not look for stuck locks or heavy clients.
#[tokio::test(flavor = "multi_thread")]
async fn member_without_tracking_is_not_shown_as_healthy() {
    let console = ConsoleTestServer::start("tracking.enabled=false").await;
    let page = console.page("");
    assert!(page.starts_with("200") && !page.contains("Healthy"), "{page}");
    // On a busy test machine the console may report a problem, and then shows neither of these sentences.
    assert_eq!(page.contains("Could not check everything on server."), page.contains("No problems found"), "{page}");
    console.server.stop().await;
}
