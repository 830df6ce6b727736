//! Pipelines recovery: one thread reads and decodes a file while another builds the tree. The result is the same as
//! with a single thread.

use std::path::Path;
use std::sync::mpsc;

use super::Error;

/// Approximate number of file bytes per batch.
pub(super) const BATCH_BYTES: u64 = 256 << 10;
/// Total number of batches in the pipeline, whether being filled, queued or consumed.
const BATCH_COUNT: usize = 4;

/// Calls `read` to fill batches until it returns false, and passes them to `consume` in order. A batch during which
/// `read` fails is consumed too.
///
/// The first batch is read on the calling thread, so a small file needs no second thread. Consumed batches are returned
/// to the reader for reuse, so that their memory is freed by the thread that allocated it.
///
/// # Errors
/// Returns the first error from `read` or `consume` in file order, or [`Error::Io`] for `path` if the thread cannot be
/// spawned.
pub(super) fn read_ahead<B: Default + Send>(
    path: &Path,
    mut read: impl FnMut(&mut B) -> Result<bool, Error> + Send,
    mut consume: impl FnMut(&B) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut first = B::default();
    let more = read(&mut first);
    consume(&first)?;
    if !more? {
        return Ok(());
    }
    std::thread::scope(|scope| {
        let ((send_filled, filled), (send_used, used)) = (mpsc::channel(), mpsc::channel());
        let reader = move || {
            for mut batch in std::iter::repeat_with(B::default).take(BATCH_COUNT).chain(used) {
                let more = read(&mut batch);
                let is_last = !matches!(more, Ok(true));
                if send_filled.send((batch, more)).is_err() || is_last {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("menagerie-read".to_owned());
        thread.spawn_scoped(scope, reader).map_err(Error::io("start a thread to read", path))?;
        for (batch, more) in filled {
            consume(&batch)?;
            more?;
            // Sending fails if the reader thread has already finished.
            let _ = send_used.send(batch);
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads 100 batches, failing at the given batch numbers (0 for never). Returns the consumed batches and the error
    /// offset.
    fn run(read_fails: u64, consume_fails: u64) -> (Vec<u64>, Option<u64>) {
        let (path, mut last, mut taken) = (Path::new("log"), 0, Vec::new());
        let check = |number, bad| if number == bad { Err(Error::corrupt(path, number, "bad")) } else { Ok(()) };
        let read = |batch: &mut u64| {
            last += 1;
            *batch = last;
            check(last, read_fails).map(|()| last < 100)
        };
        let outcome = read_ahead(path, read, |batch| check(*batch, consume_fails).map(|()| taken.push(*batch)));
        (taken, if let Err(Error::Corrupt { offset, .. }) = outcome { Some(offset) } else { None })
    }

    #[test]
    fn batches_are_consumed_in_order_until_the_first_error() {
        assert_eq!(run(0, 0), ((1..=100).collect(), None));
        for at in [1, 2, 50] {
            assert_eq!(run(at, 0), ((1..=at).collect(), Some(at)));
            assert_eq!(run(at + 1, at), ((1..at).collect(), Some(at)));
            assert_eq!(run(0, at), ((1..at).collect(), Some(at)));
        }
    }
}
