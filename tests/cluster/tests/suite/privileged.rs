//! The cases that need root, for loop devices, FUSE or control groups. `run.sh --unprivileged` leaves them out.

mod disk;
mod memory_limit;
mod power_loss;
