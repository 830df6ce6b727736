//! All tests of the book as one program, but for its snippets, which are doc tests.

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
