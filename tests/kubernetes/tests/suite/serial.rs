//! Cases that stop the operator or the kubelet for a while, use fixed ports of the node, or measure it. They would
//! disturb other cases, so `run.sh` runs only one of them in a lab at a time.

mod deletion_protection;
mod installation;
mod kubeadm;
mod many_clusters;
mod member_crash;
mod nodes;
mod operator_crashes;
mod operator_failover;
mod pages;
mod release_upgrade;
mod two_operators;
mod undelete;
mod unreachable_node;
mod volume_loss;
