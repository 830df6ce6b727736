//! The Java clients of 3.8.0 and 3.9.5 over TLS, with and without a certificate, with `digest` and SASL at once.

use menagerie_integration::TestResult;
use menagerie_integration::dialogue::Dialogue;
use menagerie_integration::jaas::{JaasFile, KEY, PROVIDER};
use menagerie_integration::reference::Reference;
use menagerie_integration::secured::Secured;
use menagerie_integration::software::Software;

#[test]
fn a_client_of_3_8_has_all_its_identities() -> TestResult {
    Reference::find()?.map_or(Ok(()), |java| identities(&java, "3.8.0"))
}

#[test]
fn a_client_of_3_9_has_all_its_identities() -> TestResult {
    let Some(reference) = Reference::find()? else { return Ok(()) };
    reference.of_3_9()?.map_or(Ok(()), |java| identities(&java, "3.9.5"))
}

fn identities(java: &Reference, version: &str) -> TestResult {
    let jaas = JaasFile::of("bob", "bob-secret")?;
    let path = jaas.path().display().to_string();
    let secured = Secured::start(Software::menagerie()?, &[("ssl.clientAuth", "want"), (KEY, &path), PROVIDER])?;
    for name in [Some("alice"), None] {
        let mut command = java.java_shell_command(&secured.hosts());
        command.env("JDK_JAVA_OPTIONS", format!("-D{KEY}={path} -Dzookeeper.fips-mode=false"));
        command.arg("-client-configuration").arg(secured.authority.java_properties(name)?);
        let mut shell = Dialogue::start(command)?;
        shell.expect("state:SaslAuthenticated")?;
        for line in ["addauth digest carl:secret", "whoami", "version"] {
            shell.say(line)?;
        }
        let said = shell.expect(&format!("version: {version}"))?;
        assert!(said.contains("sasl: bob") && said.contains("digest: carl"), "{said}");
        assert_eq!(said.contains("x509: CN=alice,O=Menagerie"), name.is_some(), "{said}");
    }
    Ok(())
}
