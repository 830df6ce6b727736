//! A cron job that starts on several hosts but runs on only one. It uses the blocking API, so it needs no async code.
//!
//! Run `MENAGERIE_CONNECT=host:port cargo run -p menagerie-programs --bin nightly_job -- 2026-12-22`.

use std::thread;
use std::time::Duration;

use menagerie_recipes::blocking::BlockingRuntime;
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::{Error, Lock, SharedValue};

fn main() -> Result<(), Error> {
    let hosts = std::env::var("MENAGERIE_CONNECT").unwrap_or_else(|_| "127.0.0.1:2181".to_owned());
    let night = std::env::args().nth(1).ok_or_else(|| Error::Invalid("usage: nightly_job DATE".to_owned()))?;
    let runtime = BlockingRuntime::connect(hosts)?;
    let guard = runtime.wait(Lock::acquire("/nightly/lock"))?;
    let last = runtime.wait(SharedValue::open_as(TextCodec, "/nightly/last", String::new()))?;
    let last_night = runtime.wait(last.get())?.value;
    // Dates of the form YYYY-MM-DD sort as text.
    if last_night > night {
        println!("{night}: skipped, because {last_night} is already done");
        return runtime.wait(guard.release());
    }
    if last_night == night {
        println!("{night}: already done by another host");
    } else {
        for _step in 0..10 {
            // Blocking code cannot be cancelled, so check between steps whether another host may have taken over.
            if let Some(loss) = guard.lost().loss() {
                return Err(Error::Lost { path: guard.path().to_owned(), loss });
            }
            thread::sleep(Duration::from_millis(10)); // Simulated work, which may block.
        }
        // The server rejects this write unless this process still holds the lock.
        runtime.wait(async { guard.fenced().set_data(last.path(), night.clone(), -1).commit().await })?;
        println!("{night}: done");
    }
    runtime.wait(guard.release())
}
