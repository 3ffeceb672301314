//! Clusters on local volumes, whose nodes are drained, cut off, powered off and deleted.

mod members;
