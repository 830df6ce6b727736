//! Interprets the directories and dead letters of a queue. The recipes' `queue` module specifies their format.

use bytes::Bytes;

use super::{DetectedRecipeLibrary, RecipeKind};
use crate::wire::path;

/// The prefix of a dead letter's data.
const DEAD_LETTER_PREFIX: &[u8] = b"dead letter: ";

/// Returns the path and kind of the queue that owns `directory`, whose children have the item names of `library`.
///
/// Returns `None` for the locks directory of a queue in Menagerie's own layout, which can have any path.
pub fn owning_queue(
    directory: &str,
    library: DetectedRecipeLibrary,
    has_dead_letters: bool,
) -> Option<(&str, RecipeKind)> {
    match (library, path::name(directory), has_dead_letters) {
        (DetectedRecipeLibrary::Menagerie, "items", _) | (DetectedRecipeLibrary::Menagerie, "dead", true) => {
            Some((path::parent(directory), RecipeKind::Queue(library)))
        }
        (DetectedRecipeLibrary::Menagerie, ..) => None,
        (DetectedRecipeLibrary::Kazoo, "dead", true) => Some((path::parent(directory), RecipeKind::LockingQueue)),
        _ => {
            let sibling = directory.strip_suffix("-dead").filter(|queue| path::validate(queue).is_ok());
            Some((sibling.filter(|_| has_dead_letters).unwrap_or(directory), RecipeKind::Queue(library)))
        }
    }
}

/// Returns whether `data` starts with the header of a dead letter. The name of a dead letter is that of an item.
pub fn is_dead_letter(data: &[u8]) -> bool {
    data.starts_with(DEAD_LETTER_PREFIX)
}

/// Splits a dead letter into a description of its header and the item's data. Returns `None` if it is malformed.
pub(super) fn parse_dead_letter(data: &Bytes) -> Option<(String, Bytes)> {
    let rest = data.strip_prefix(DEAD_LETTER_PREFIX)?;
    let (header, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'\n')?);
    let mut words = std::str::from_utf8(header).ok()?.split(' ');
    let (attempts, kind, length) = (words.next()?, words.next()?, words.next()?.parse().ok()?);
    let (message, item) = rest.get(1..)?.split_at_checked(length)?;
    let reason = match kind {
        "worn" => "delivery limit reached".to_owned(),
        _ => format!("{kind}: {}", String::from_utf8_lossy(message)),
    };
    let unit = if attempts == "1" { "attempt" } else { "attempts" };
    Some((format!("{attempts} {unit}, {reason}"), data.slice_ref(item.get(1..)?)))
}
