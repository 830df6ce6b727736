//! Tests of the book, built as one test binary. The Rust snippets run separately, as doc tests.

mod blocks;
mod sources;

mod compared;
mod herd;
mod measuring;
mod members;
mod operating;
mod pages;
mod reference;
mod shell_snippets;
mod tutorial;
