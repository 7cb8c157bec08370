// Package peer implements the node-to-node port and cluster membership. It owns:
//
//   - the TCP listener (cluster.listen) for Raft streams and peer calls;
//   - the handshake, in which each side of a connection checks the other;
//   - a multiplexed connection to each peer;
//   - the node's identity (DataDir/node.json) and the replicated member table;
//   - bootstrap, join, removal and leadership transfer;
//   - the comparison of state hashes between nodes.
//
// New opens the identity. Attach supplies the state machine and the Raft node, which use the Service as
// their transport. Start listens, and forms the cluster in the background: a node with an empty disk asks
// its peers whether a cluster exists, bootstraps or joins, and only then starts Raft. A loop on the
// leader reconciles the member table with the Raft configuration, so a join or removal survives a leader
// change.
//
// A node is identified by its ID and its incarnation, a random value that is created with its data
// directory. A node that loses its disk gets a new incarnation and is rejected, because it could vote
// twice.
//
// Raft's server addresses are node IDs. They are resolved to network addresses at every dial, so a node
// can change its address without a change of the Raft configuration.
//
// The Service itself runs the port, the handshakes and the admission of new nodes. The rest is done by its
// parts, each of which uses only those above it, and a few functions of the Service:
//
//	roster         who the members are, and their addresses
//	linkPool       the outgoing connections for calls
//	clusterClient  requests to a node, to the leader or to the log
//	health         which nodes are alive
//	clockSync      the cluster's time, and whose clock is wrong
//	pinger         the pings that feed health and clockSync
//	leaderMonitor  stepping down on a full or slow disk or a wrong clock, and who takes over
//	hashChecker    the comparison of state hashes
//	upgrader       the cluster version
//	memberAdmin    requests to remove, to promote and to transfer leadership
//	securityAdmin  join tokens, and changes of the CA or the cluster key
//	formation      bootstrap or join, until Raft runs
//	reconciler     the leader's loop, which completes every change
//
// A Service is safe for concurrent use. Only taskGroup.mu is taken while a link's mutex is held;
// linkSet.mu, connSet.mu and health.mu are never held while calling out. Package server and tests import
// this package; it must not import raftnode.
package peer
