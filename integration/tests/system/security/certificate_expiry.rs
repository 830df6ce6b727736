//! Tests the warning about a certificate that expires soon, and the metric with its date.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::{http, wait};
use menagerie_integration::{TestResult, port};

const METRIC: &str = "menagerie_certificate_expiry_timestamp_seconds";
const WARNING: &str = "a TLS certificate expires soon";
const DAY_S: u64 = 24 * 60 * 60;

#[test]
fn expiry_is_exported_and_logged_thirty_days_ahead() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let issue = |not_after_s: u64| {
        let not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(not_after_s);
        authority.write("server.pem", &authority.sign("server", |params| params.not_after = not_after)?.pem())
    };
    let (later_s, soon_s) = (now_s + 31 * DAY_S, now_s + 29 * DAY_S);
    let (server, http) = http::server(&[
        ("secureClientPortAddress", "127.0.0.1"),
        ("secureClientPort", &port::free()?.to_string()),
        ("ssl.keyStore.location", &issue(later_s)?.display().to_string()),
        ("ssl.trustStore.location", &authority.trust_store()?.display().to_string()),
    ])?;
    let reports = |expected_s: u64| server.counter(METRIC).is_ok_and(|found_s| found_s == expected_s);
    assert!(wait::until(Duration::from_mins(1), || reports(later_s)), "{}", server.log_tail());
    assert!(http.get("/metrics")?.text().contains(&format!("{METRIC} {later_s}\n")));
    assert!(!server.log().contains(WARNING), "{}", server.log_tail());

    issue(soon_s)?;
    let is_reported = || reports(soon_s) && server.log().contains(WARNING);
    assert!(wait::until(Duration::from_mins(1), is_reported), "{}", server.log_tail());
    assert!(server.log().contains("CN=server"), "{}", server.log_tail());
    Ok(())
}
