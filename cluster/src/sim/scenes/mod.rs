//! Single scenes of a cluster's life, in virtual time: three members, a client and a backup on a [`Stage`](stage::Stage).

mod actors;
mod breaks;
mod carrying;
mod commits;
mod handovers;
mod logins;
mod responses;
mod seeds;
mod settings;
mod stage;
mod terms;
