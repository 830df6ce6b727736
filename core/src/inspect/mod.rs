//! What the shell and the console both make of znodes for people: recipes by their layouts, access lists and data as text. It never knows where
//! znodes come from.

pub(crate) mod acl;
pub(crate) mod connections;
pub(crate) mod recipes;
pub(crate) mod text;
