//! `harness incident`: reproduces one incident of the book's page "Why is it slow?" until interrupted, so that it can
//! be inspected in `menagerie top` and the web console.

use menagerie_integration::TestResult;
use menagerie_integration::faults::incident::{InjectedIncidentKind, SlowEnsembleFixture};
use menagerie_integration::harness::http::SUPER_USER;
use tokio::signal::unix::{SignalKind, signal};

#[derive(clap::Args)]
pub(crate) struct SlowEnsembleScenarioArgs {
    /// The cause of slowness to reproduce
    #[arg(value_enum)]
    incident: InjectedIncidentKind,
    /// Seconds of normal load before the incident starts
    #[arg(long, default_value_t = 0)]
    after: u64,
}

pub(crate) fn run(args: &SlowEnsembleScenarioArgs) -> TestResult {
    let mut scene = SlowEnsembleFixture::start()?;
    println!("server {}", scene.ensemble.connect_string_of(&[1]));
    println!("console http://127.0.0.1:{}/console/activity", scene.console.0);
    println!("super user {SUPER_USER}");
    std::thread::sleep(std::time::Duration::from_secs(args.after));
    scene.plant(args.incident)?.ok_or("this incident needs strace")?;
    println!("planted; press Ctrl-C to stop");
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            result = tokio::signal::ctrl_c() => Ok(result?),
            _ = terminate.recv() => Ok(()),
        }
    })
}
