//! The cases that need root, for loop devices, FUSE or control groups. `run.sh --unprivileged` leaves them out.

mod backups;
mod disk;
mod many_lists;
mod memory_limit;
mod power_loss;
mod resources;
mod restore;
mod unserved_requests;
mod wrong_mtu;
