//! Reading and decoding a file on one thread while another builds the tree from it. What comes out is the same as on one thread. It never
//! knows what is read.

use std::path::Path;
use std::sync::mpsc;

use super::Error;

/// About how many bytes of a file belong into one batch.
pub(super) const BATCH_BYTES: u64 = 256 << 10;
/// Batches that are filled, waiting or in use.
const BATCHES: usize = 4;

/// Lets `read` fill batch after batch until it says that no more follow, and gives them to `take` in their order; also the one in which `read`
/// fails. Batches are used again as `take` leaves them, so that the thread which allocates also frees. A single batch needs no second thread.
///
/// # Errors
/// The first of `take` or `read`, in the order of the file; [`Error::Io`] of `path` when the system gives no thread.
pub(super) fn read_ahead<B: Default + Send>(
    path: &Path,
    mut read: impl FnMut(&mut B) -> Result<bool, Error> + Send,
    mut take: impl FnMut(&B) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut first = B::default();
    let more = read(&mut first);
    take(&first)?;
    if !more? {
        return Ok(());
    }
    std::thread::scope(|scope| {
        let ((send_filled, filled), (send_used, used)) = (mpsc::channel(), mpsc::channel());
        let reader = move || {
            for mut batch in std::iter::repeat_with(B::default).take(BATCHES).chain(used) {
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
            take(&batch)?;
            more?;
            // The reader may have come to the end.
            let _ = send_used.send(batch);
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Which of 100 batches were taken when reading and taking fail at these, and the offset of the error.
    fn run(read_fails: u64, take_fails: u64) -> (Vec<u64>, Option<u64>) {
        let (path, mut last, mut taken) = (Path::new("log"), 0, Vec::new());
        let check = |number, bad| if number == bad { Err(Error::corrupt(path, number, "bad")) } else { Ok(()) };
        let read = |batch: &mut u64| {
            last += 1;
            *batch = last;
            check(last, read_fails).map(|()| last < 100)
        };
        let outcome = read_ahead(path, read, |batch| check(*batch, take_fails).map(|()| taken.push(*batch)));
        (taken, if let Err(Error::Corrupt { offset, .. }) = outcome { Some(offset) } else { None })
    }

    #[test]
    fn batches_come_in_their_order_up_to_the_first_failure() {
        assert_eq!(run(0, 0), ((1..=100).collect(), None));
        for at in [1, 2, 50] {
            assert_eq!(run(at, 0), ((1..=at).collect(), Some(at)));
            assert_eq!(run(at + 1, at), ((1..at).collect(), Some(at)));
            assert_eq!(run(0, at), ((1..at).collect(), Some(at)));
        }
    }
}
