//! Code shared by the command-line tools and the web console: members' load reports and their diagnosis, recipe
//! detection, a parser for the output of `cons`, and text formatting.

pub mod activity;
pub mod connections;
pub mod diagnosis;
pub mod recipes;
pub mod split;
pub mod text;
