//! Tests that the HTTP port gives an anonymous peer no more than the client ports do.

use menagerie_integration::harness::http::{self, AdminHttpClient, SUPER_USER};
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::{TestResult, port};

const ROOT_PAGE: &str = "/console/tree?path=/";
const HTTP_ON_NETWORK: (&str, &str) = ("admin.serverAddress", "0.0.0.0");
const ANONYMOUS: (&str, &str) = ("console.anonymous", "true");

/// Regression test: with certificates required on the network and a plaintext port on loopback, the console served
/// znodes to anyone.
#[test]
fn console_on_the_network_is_closed_if_the_client_ports_are() -> TestResult {
    let http = AdminHttpClient(port::free()?);
    let port = http.0.to_string();
    let settings = [("admin.enableServer", "true"), ("admin.serverPort", port.as_str()), HTTP_ON_NETWORK, ANONYMOUS];
    let _secured = TlsTestServer::menagerie(&settings)?;
    http.wait_until_ok("/livez")?;
    assert_eq!(http.get(ROOT_PAGE)?.status, 403);
    assert_eq!(http.get("/commands/wchp")?.status, 401);
    Ok(())
}

/// Regression test: a console on the network needed no login by default.
#[test]
fn console_on_the_network_needs_a_login_or_an_opt_in() -> TestResult {
    for (anonymous, status) in [("false", 403), ("true", 200)] {
        let settings = [HTTP_ON_NETWORK, ("clientPortAddress", "0.0.0.0"), (ANONYMOUS.0, anonymous)];
        let (_server, http) = http::server(&settings)?;
        http.wait_until_ok("/livez")?;
        assert_eq!(http.get(ROOT_PAGE)?.status, status, "console.anonymous={anonymous}");
    }
    Ok(())
}

/// Regression test: anyone could reset the statistics over HTTP, although the four-letter words for it were disabled.
#[test]
fn commands_that_change_state_need_the_whitelist_or_the_super_user() -> TestResult {
    let (_server, http) = http::server(&[("4lw.commands.whitelist", "crst")])?;
    http.wait_until_ok("/livez")?;
    assert_eq!(http.get("/commands/crst")?.status, 200);
    for path in ["/commands/srst", "/commands/stmk?traceMask=3"] {
        assert_eq!(http.get(path)?.status, 401, "{path}");
        assert_eq!(http.send("GET", path, Some(SUPER_USER), &[])?.status, 200, "{path}");
    }
    Ok(())
}

/// Regression test: a console login with digest credentials that gave access to no page was audited as a success, and
/// failed logins did not name the user.
#[test]
fn login_that_gives_no_access_is_a_failure() -> TestResult {
    let (mut server, http) = http::server(&[HTTP_ON_NETWORK, ("audit.enable", "true")])?;
    http.wait_until_ok("/livez")?;
    let response = http.console_login("scheme=digest&user=joe&password=x")?;
    assert!(response.starts_with("HTTP/1.0 403"), "{response}");
    server.stop()?;
    let log = server.log();
    assert!(log.contains("identity=digest:joe\tresult=failure"), "{log}");
    assert!(log.lines().any(|line| line.contains("console login failed") && line.contains("joe")), "{log}");
    Ok(())
}
