//! A cluster that continues another: from a backup, or from the volume of a lone survivor.
pub mod incarnation;
pub mod restore;
