// Package raftnode implements replica.Replica for Cluster mode. A Node is one member of a Raft group
// whose state machine is services/state. It hides hashicorp/raft, which its comments call "raft", from
// the services.
//
// The package provides the log stores (raft-wal or raft-boltdb, selected by cluster.log_store), the
// stable store, metadata-only snapshots, group commit, forwarding to the leader, linearizable reads on
// every node and leader-only loops. It addresses other nodes by ID through [Peers], which services/peer
// implements. See ../DESIGN.md for an overview.
//
// A Node is safe for concurrent use. New opens and checks the files, Bootstrap writes the initial
// configuration (at the first start only), Start runs the node, and Shutdown stops it.
package raftnode
