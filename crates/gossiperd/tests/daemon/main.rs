//! `gossiperd` as users run it: processes, their HTTP API, and the commands.

#![expect(clippy::print_stderr, reason = "tests say why they fail")]

mod addresses;
mod api;
mod backup;
mod browser;
mod clusters;
mod commands;
mod current;
mod diagnosis;
mod disks;
mod ending;
mod fan_out;
mod flags;
mod headers;
mod http;
mod keys;
mod machines;
mod memory;
mod migrate;
mod network;
mod once;
mod openapi;
mod origins;
mod outage;
mod page;
mod positions;
mod progress;
mod proxy;
mod redis;
mod reference;
mod restart;
mod search;
mod seeds;
mod service;
mod skip;
mod space;
mod support;
mod tls;
mod tokens;
mod upgrade;
mod volume;
mod ways;
mod zones;
