//! Tests of whole logs: on the memory disk, on real files, and on disks that fail.

mod basics;
mod cleaning;
mod crash;
mod damage;
// Windows cannot move a directory with an open file, and may keep the name of a deleted one.
#[cfg(unix)]
mod deleted_files;
mod failing;
mod files;
mod full;
mod measure;
mod model;
mod segment_age;
mod support;
mod timestamps;
mod transactions;
