//! Differential tests: play the same raw protocol steps on ZooKeeper and on Menagerie, and compare all output field by
//! field. ZooKeeper is the oracle, so no expected output is written by hand.
//!
//! | module | contents |
//! | --- | --- |
//! | [`schema`] | the request and reply fields of every operation |
//! | [`step`], [`parse`], [`text`] | scripts and their text format |
//! | [`encode`], [`decode`], [`line`](mod@line) | conversion of requests to frames, and of frames to lines of fields |
//! | [`canonical`] | server-independent forms of zxids, session ids and timestamps |
//! | [`player`] | plays steps on one server |
//! | [`compare`] | plays steps on several servers and compares the output |
//! | [`intentional`] | the intentional differences |
//! | [`transcript`] | the file format of recorded output |
//! | [`generate`], [`fuzz`], [`shrink`] | random steps, the search for a mismatch, and its minimization |

pub mod canonical;
pub mod compare;
pub mod decode;
pub mod encode;
pub mod fuzz;
pub mod generate;
pub mod intentional;
pub mod line;
pub mod parse;
pub mod player;
pub mod schema;
pub mod shrink;
pub mod step;
pub mod text;
pub mod transcript;
