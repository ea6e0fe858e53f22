//! Tests of whole logs: on the memory disk, on real files, and on disks that fail.

mod basics;
mod cleaning;
mod crash;
mod damage;
mod failing;
mod files;
mod full;
mod measure;
mod model;
mod segment_age;
mod support;
mod timestamps;
mod transactions;
