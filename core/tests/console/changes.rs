//! Tests logging in and modifying znodes in a browser, with and without permission.

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{Acl, Perms};

use super::browser::HeadlessBrowser;
use super::fixture::{ConsoleTestServer, create_with_parents, owned_by_ann};

pub(super) fn log_in(browser: &mut HeadlessBrowser, user: &str) {
    for (field, value) in [("scheme", "digest"), ("user", user), ("password", "secret")] {
        browser.fill(field, value);
    }
    browser.click("Log in");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts Chromium; `just verify` runs it"]
async fn only_authorized_users_can_write() {
    let Some(browser) = &mut HeadlessBrowser::start() else { return };
    let (console, client) = ConsoleTestServer::with_client("console.writable=true").await;
    create_with_parents(&client, "/limits", "rate=10", owned_by_ann(Some(Perms::READ))).await;
    browser.open(&console.url("tree?path=/limits"));
    browser.click("Log in");
    log_in(browser, "bob");
    browser.click("Edit data");
    browser.fill("data", "rate=99");
    browser.click("Save data");
    browser.wait_for_text(&["Nothing was changed: the ACL does not let you do this"]);
    browser.check_page("write-refused");
    assert_eq!(browser.eval("document.querySelector('textarea').value"), "rate=99");
    assert_eq!(client.get_data("/limits").await.unwrap().0, "rate=10");

    create_with_parents(&client, "/private", "", owned_by_ann(None)).await;
    browser.click("Log out");
    browser.open(&console.url("tree?path=/private"));
    browser.wait_for_text(&["does not let you read it"]);
    browser.check_page("login");
    log_in(browser, "ann");
    create_edit_and_delete(browser, &client).await;
    console.server.stop().await;
}

async fn create_edit_and_delete(browser: &mut HeadlessBrowser, client: &Client) {
    let path = "/private/a <b> & ü?";
    browser.click("New child");
    browser.fill("name", "a <b> & ü?");
    browser.fill("data", "<i>one</i>\ntwo");
    browser.click("Create");
    browser.wait_for_text(&["a <b> & ü?", "<i>one</i> two", "digest:ann cdrwa"]);
    browser.check_page("writable");
    assert_eq!(client.get_data(path).await.unwrap().0, "<i>one</i>\ntwo");

    for data in [&b"\nfirst line empty\n"[..], b"crlf\r\n", b"\0\xff"] {
        browser.click("Edit data");
        let before = client.set_data(path, data, Version::Any).await.unwrap();
        browser.click("Save data");
        browser.wait_for_text(&["the znode was modified"]);
        // Saving unedited data must not change any byte.
        for button in ["Cancel", "Edit data", "Save data"] {
            browser.click(button);
        }
        let (saved, stat) = client.get_data(path).await.unwrap();
        assert_eq!((&saved[..], stat.version), (data, before.version + 1));
    }

    browser.click("Edit ACL");
    browser.fill("acl", "world:anyone:r");
    browser.click("Save ACL");
    assert_eq!(client.get_acl(path).await.unwrap().0, Acl::read_only());
    browser.click("Delete");
    browser.click("Delete this znode");
    assert!(client.exists(path).await.unwrap().is_none());
}
