//! The files of the book's two editions.

use std::fs;
use std::path::{Component, Path, PathBuf};

use menagerie_book::Result;

pub(crate) fn root() -> PathBuf {
    normal(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
}

pub(crate) fn source() -> PathBuf {
    root().join("book/src")
}

/// The folder of the Chinese edition.
pub(crate) fn chinese() -> PathBuf {
    source().join("zh")
}

/// The pages whose snippets are run. Their translations have the same snippets.
pub(crate) fn english_pages() -> Result<Vec<PathBuf>> {
    Ok(pages()?.into_iter().filter(|page| !page.starts_with(chinese())).collect())
}

/// The English pages that have a translation.
pub(crate) fn tutorial() -> Result<Vec<PathBuf>> {
    let opening = ["introduction.md", "quickstart.md"].map(|name| source().join(name));
    Ok(opening.into_iter().chain(chapters()?).collect())
}

/// The pages of the tutorial that teach one concept or recipe.
pub(crate) fn chapters() -> Result<Vec<PathBuf>> {
    let mut chapters = [files(&source().join("concepts"))?, files(&source().join("recipes"))?].concat();
    chapters.retain(|page| !page.ends_with("compared.md") && !page.ends_with("coming-from.md"));
    Ok(chapters)
}

/// Where the Chinese version of an English page belongs.
pub(crate) fn translation(page: &Path) -> Result<PathBuf> {
    Ok(chinese().join(page.strip_prefix(source())?))
}

/// The pages of both editions.
pub(crate) fn pages() -> Result<Vec<PathBuf>> {
    Ok(files(&source())?.into_iter().filter(|file| is(file, "md")).collect())
}

pub(crate) fn is(file: &Path, extension: &str) -> bool {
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

/// The path without `.` and `..`.
pub(crate) fn normal(path: &Path) -> PathBuf {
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
