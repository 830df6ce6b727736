//! Members that speak TLS to each other: ours and the reference's, who is kept out, and the change from plain to encrypted while clients write.

use std::path::Path;
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use menagerie_integration::certificates::Authority;
use menagerie_integration::ensemble::{Ensemble, Plan, Role};
use menagerie_integration::rolling::Rolling;
use menagerie_integration::software::Software;
use menagerie_integration::{TestResult, workspace};
use rcgen::SanType;
use tokio::task::block_in_place;

const PAGE: &str = "book/src/operating/encryption.md";

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// The plan with encrypted members, all with one certificate.
fn encrypted(plan: Plan, authority: &Authority) -> TestResult<Plan> {
    let plan = plan.set("sslQuorum", "true").set("ssl.quorum.keyStore.location", &text(&authority.store("member")?));
    Ok(plan.set("ssl.quorum.trustStore.location", &text(&authority.trust()?)))
}

/// Writes through each member, and waits until all have it.
async fn work(ensemble: &mut Ensemble) -> TestResult {
    for member in ensemble.members() {
        let client = Client::connect(&member.connect_string()).await?;
        let path = format!("/{}", member.place().id);
        client.create(&path, vec![7; 200_000], CreateMode::Persistent).await?;
    }
    work_again(ensemble).await
}

/// A later member is brought up to date by a snapshot, which goes through TLS as all else does.
#[tokio::test(flavor = "multi_thread")]
async fn members_of_ours_speak_tls() -> TestResult {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path())?;
    let ours = Software::menagerie()?;
    let plan = Plan::of(&[ours.clone(), ours.clone(), ours])?.set("forceSnapshotSync", "true");
    let mut ensemble = block_in_place(|| encrypted(plan, &authority).and_then(|plan| Ok(plan.start()?)))?;
    work(&mut ensemble).await?;
    let leader = block_in_place(|| ensemble.wait_for_leader())?;
    block_in_place(|| -> TestResult {
        ensemble.member_mut(leader).kill9()?;
        ensemble.wait_until_all_serve()?;
        ensemble.member(leader).wipe()?;
        ensemble.member_mut(leader).start()?;
        ensemble.wait_until_it_serves(leader)?;
        Ok(())
    })?;
    work_again(&mut ensemble).await
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_both_kinds_speak_tls() -> TestResult {
    let Some(theirs) = Software::reference()? else { return Ok(()) };
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path())?;
    let ours = Software::menagerie()?;
    // Each kind dials the other, on both ports: of the election port the larger number is who dials.
    for members in [[ours.clone(), theirs.clone(), ours.clone()], [theirs.clone(), ours.clone(), theirs.clone()]] {
        let mut ensemble =
            block_in_place(|| encrypted(Plan::of(&members)?, &authority).and_then(|plan| Ok(plan.start()?)))?;
        work(&mut ensemble).await?;
        let leader = block_in_place(|| ensemble.wait_for_leader())?;
        block_in_place(|| -> TestResult {
            ensemble.member_mut(leader).kill9()?;
            ensemble.wait_until_all_serve()?;
            ensemble.member_mut(leader).start()?;
            ensemble.wait_until_it_serves(leader)?;
            Ok(())
        })?;
        work_again(&mut ensemble).await?;
    }
    Ok(())
}

async fn work_again(ensemble: &mut Ensemble) -> TestResult {
    for member in ensemble.members() {
        let client = Client::connect(&member.connect_string()).await?;
        // Of every 128th transaction all members remember the digest.
        for _ in 0..50 {
            client.set_data(&format!("/{}", member.place().id), "y", Version::Any).await?;
        }
    }
    block_in_place(|| ensemble.wait_until_they_agree_in_the_end())?;
    Ok(())
}

/// Whoever reaches the ports of members could else be one.
#[tokio::test(flavor = "multi_thread")]
async fn who_cannot_prove_that_he_is_a_member_is_none() -> TestResult {
    let (folder, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (authority, stranger) = (Authority::new(folder.path())?, Authority::new(other.path())?);
    let ours = Software::menagerie()?;
    let elsewhere = authority.sign("elsewhere", |params| {
        params.subject_alt_names = vec![SanType::IpAddress([192, 0, 2, 1].into())];
    })?;
    let elsewhere = text(&authority.write("elsewhere.pem", &elsewhere.pem())?);
    let unknown = text(&stranger.store("stranger")?);
    for (key, value, words, own_words) in [
        ("sslQuorum", "false", "does not speak TLS", "sslQuorum=true"),
        ("ssl.quorum.keyStore.location", unknown.as_str(), "nobody in the trustStore has signed", "keyStore here"),
        ("ssl.quorum.keyStore.location", elsewhere.as_str(), "ssl.quorum.clientHostnameVerification", ""),
    ] {
        let plan = encrypted(Plan::of(&[ours.clone(), ours.clone(), ours.clone()])?, &authority)?;
        let mut ensemble = plan.set_for(3, key, value).prepare()?;
        block_in_place(|| -> TestResult {
            ensemble.start_all()?;
            ensemble.wait_until_it_serves(1)?;
            ensemble.wait_until_it_serves(2)?;
            // It tries all the while.
            let deadline = std::time::Instant::now() + Duration::from_mins(1);
            while !ensemble.members().iter().any(|member| member.place().id != 3 && member.log().contains(words))
                || !ensemble.member(3).log().contains(own_words)
            {
                assert!(
                    std::time::Instant::now() < deadline,
                    "{words}: {}{}",
                    ensemble.member(1).log_end(10),
                    ensemble.member(3).log_end(10)
                );
                std::thread::sleep(Duration::from_millis(50));
            }
            assert_eq!(ensemble.member(3).health(), None, "{key}={value}");
            Ok(())
        })?;
    }
    Ok(())
}

/// An observer that joins is in nobody's list yet.
#[tokio::test(flavor = "multi_thread")]
async fn who_joins_is_known_by_the_address() -> TestResult {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path())?;
    let ours = Software::menagerie()?;
    let plan = encrypted(Plan::of(&[ours.clone(), ours.clone(), ours.clone()])?.dynamic(), &authority)?;
    let mut ensemble = block_in_place(|| plan.start())?;
    let joiner = ensemble.add(ours, Role::Observer)?;
    ensemble.member_mut(joiner).start()?;
    block_in_place(|| ensemble.wait_until_it_serves(joiner))?;
    Ok(())
}

/// The settings of one round, as the book's page has them, with the files of this test.
fn round(page: &str, number: usize, authority: &Authority) -> TestResult<Vec<(String, String)>> {
    let heading = format!("**Round {number}.**");
    let (_, behind) = page.split_once(&heading).ok_or_else(|| format!("{PAGE} has no {heading}"))?;
    let block = behind.split("```").nth(1).ok_or("no block of settings")?;
    let (own, trust) = (text(&authority.store("member")?), text(&authority.trust()?));
    let lines = block.lines().filter_map(|line| line.trim().split_once('='));
    let settings = lines.map(|(key, value)| {
        let value = match value {
            "/etc/zookeeper/tls/member.pem" => own.clone(),
            "/etc/zookeeper/tls/ca.pem" => trust.clone(),
            other => other.to_owned(),
        };
        (key.to_owned(), value)
    });
    Ok(settings.collect())
}

/// The book's page *Encryption* says how; this does it, while clients write and hold locks. Every session lives on. The members are
/// plain ones of Apache's at first, where that is installed, and in each round one more of them becomes ours.
#[tokio::test(flavor = "multi_thread")]
async fn plain_members_become_encrypted_ones_as_the_book_says() -> TestResult {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path())?;
    let ours = Software::menagerie()?;
    let mut rolling = Rolling::start(&Software::reference()?.unwrap_or_else(|| ours.clone())).await?;
    let page = workspace::read(PAGE)?;
    for number in 1..=3 {
        let settings = round(&page, number, &authority)?;
        assert!(!settings.is_empty());
        rolling.ensemble().member_mut(number as i64).become_of(ours.clone());
        rolling.set_in_all(&settings).await?;
    }
    // Nobody speaks plainly any more.
    for member in rolling.ensemble().members() {
        let configuration = std::fs::read_to_string(member.configuration())?;
        assert!(
            configuration.contains("sslQuorum=true") && configuration.contains("portUnification=false"),
            "{configuration}"
        );
    }
    rolling.finish().await
}

/// Three members of Apache's that speak TLS become ours, one by one, and never speak plainly.
#[tokio::test(flavor = "multi_thread")]
async fn encrypted_members_of_the_reference_are_replaced() -> TestResult {
    let Some(theirs) = Software::reference()? else { return Ok(()) };
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path())?;
    let plan = encrypted(Plan::of(&[theirs.clone(), theirs.clone(), theirs])?, &authority)?;
    let ensemble = block_in_place(|| plan.start())?;
    let mut rolling = Rolling::load(ensemble).await?;
    rolling.become_all(&Software::menagerie()?).await?;
    rolling.finish().await
}
