//! Runs the commands that people type, on a real system in a separate process.
#![allow(
    clippy::disallowed_methods,
    reason = "its threads read and write beside real processes"
)]
mod advice;
mod audit;
mod bench;
mod blocks;
mod config;
mod demo;
mod disks;
mod embedded;
mod encoded;
mod encrypted;
mod examples;
mod feed;
mod figures;
mod first_hour;
mod formats;
mod hdfs;
mod host;
mod last_copy;
mod library;
mod manual;
mod members;
mod names;
mod nodes;
mod older_sequencer;
mod on_the_way;
mod ordinary;
mod outages;
mod outdated;
mod past;
mod people;
mod profiles;
mod promoted;
mod records;
mod reference;
mod refusals;
mod released;
mod removed;
mod repairs;
mod replaced;
mod rights;
mod scrubbed;
mod secured;
mod seeing;
mod serving;
mod space;
mod steered;
mod stopping;
mod strangers;
mod syncing;
mod system;
mod traces;
mod transcript;
mod undo;
