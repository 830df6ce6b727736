//! Tests the Java clients of ZooKeeper 3.8.0 and 3.9.5 over TLS, with and without a certificate, combined with `digest`
//! and SASL authentication.

use menagerie_integration::TestResult;
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::jaas::{JAAS_CONFIG_KEY, TempJaasFile};
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;

#[test]
fn java_3_8_client_has_all_its_identities() -> TestResult {
    ZooKeeperInstall::find()?.map_or(Ok(()), |java| check_identities(&java, "3.8.0"))
}

#[test]
fn java_3_9_client_has_all_its_identities() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    zookeeper.version_3_9()?.map_or(Ok(()), |java| check_identities(&java, "3.9.5"))
}

fn check_identities(java: &ZooKeeperInstall, version: &str) -> TestResult {
    let jaas = TempJaasFile::new("bob", "bob-secret")?;
    let path = jaas.path();
    let secured = TlsTestServer::menagerie(&jaas.settings(&[("ssl.clientAuth", "want")]))?;
    for name in [Some("alice"), None] {
        let mut command = java.java_shell_command(&secured.hosts());
        command.env("JDK_JAVA_OPTIONS", format!("-D{JAAS_CONFIG_KEY}={path} -Dzookeeper.fips-mode=false"));
        command.arg("-client-configuration").arg(secured.authority.java_properties(name)?);
        let mut shell = InteractiveProcess::start(command)?;
        shell.expect("state:SaslAuthenticated")?;
        for line in ["addauth digest carl:secret", "whoami", "version"] {
            shell.send_line(line)?;
        }
        let printed = shell.expect(&format!("version: {version}"))?;
        assert!(printed.contains("sasl: bob") && printed.contains("digest: carl"), "{printed}");
        assert_eq!(printed.contains("x509: CN=alice,O=Menagerie"), name.is_some(), "{printed}");
    }
    Ok(())
}
