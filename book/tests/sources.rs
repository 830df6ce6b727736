//! Locates the source files of the book's English and Chinese editions.

use std::fs;
use std::path::{Component, Path, PathBuf};

use menagerie_book::Result;

pub(crate) fn root() -> PathBuf {
    normalize(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
}

/// Reads a file by its path from the repository root.
pub(crate) fn read(path: &str) -> Result<String> {
    Ok(fs::read_to_string(root().join(path)).map_err(|error| format!("{path}: {error}"))?)
}

pub(crate) fn source() -> PathBuf {
    root().join("book/src")
}

/// Returns the directory of the Chinese edition.
pub(crate) fn chinese() -> PathBuf {
    source().join("zh")
}

/// Returns the English pages. Only their snippets are run, because the translations have the same snippets.
pub(crate) fn english_pages() -> Result<Vec<PathBuf>> {
    Ok(pages()?.into_iter().filter(|page| !page.starts_with(chinese())).collect())
}

/// Returns the English pages that have a translation.
pub(crate) fn tutorial() -> Result<Vec<PathBuf>> {
    let opening = ["introduction.md", "quickstart.md"].map(|name| source().join(name));
    Ok(opening.into_iter().chain(chapters()?).collect())
}

/// Returns the tutorial pages that teach one concept or recipe.
pub(crate) fn chapters() -> Result<Vec<PathBuf>> {
    let mut chapters = [files(&source().join("concepts"))?, files(&source().join("recipes"))?].concat();
    chapters.retain(|page| !page.ends_with("compared.md") && !page.ends_with("coming-from.md"));
    Ok(chapters)
}

/// Returns the path of the Chinese translation of an English page.
pub(crate) fn translation(page: &Path) -> Result<PathBuf> {
    Ok(chinese().join(page.strip_prefix(source())?))
}

/// Returns the pages of both editions.
pub(crate) fn pages() -> Result<Vec<PathBuf>> {
    Ok(files(&source())?.into_iter().filter(|file| has_extension(file, "md")).collect())
}

pub(crate) fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension().is_some_and(|end| end == extension)
}

pub(crate) fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Resolves `.` and `..` in a path without accessing the file system.
pub(crate) fn normalize(path: &Path) -> PathBuf {
    let mut parts = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => {
                parts.pop();
            }
            Component::CurDir => {}
            other => parts.push(other),
        }
    }
    parts
}
