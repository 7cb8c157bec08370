package replicas

import (
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/services/peer/api"
)

// ServerName returns the name of a member's NATS server, when it first joins JetStream's cluster. JetStream
// identifies a server by its name. It would take a replacement for the former node and expect that node's
// data, or else refuse it for minutes as one that was removed.
func ServerName(m api.Member) string {
	if !m.Replaces {
		return m.ID
	}
	return m.ID + "~" + strconv.FormatUint(m.Joined, 10)
}

// nodeOf is the inverse of ServerName.
func nodeOf(serverName string) string {
	node, _, _ := strings.Cut(serverName, "~")
	return node
}

// roster relates the servers that JetStream knows to the members of the cluster.
type roster struct {
	members    []api.Member
	responded  map[string]bool // by server name
	wasRemoved func(node string) bool
}

// isMember reports whether a server belongs to a member. A replacement that joined with an earlier release
// has kept its plain name.
func (r *roster) isMember(name string) bool {
	return slices.ContainsFunc(r.members, func(m api.Member) bool {
		return name == ServerName(m) || (name == m.ID && !r.responded[ServerName(m)])
	})
}

// isFormer reports whether a server belongs to a node that was removed or replaced. JetStream does not
// remember names over a restart, so the name of a silent server can be neither a member's nor a former one.
func (r *roster) isFormer(name string) bool {
	node := nodeOf(name)
	return !r.isMember(name) && (r.wasRemoved(node) || slices.ContainsFunc(r.members, func(m api.Member) bool { return m.ID == node }))
}

func (r *roster) isUnknown(name string) bool { return !r.isMember(name) && !r.isFormer(name) }

// formerPeers returns the peers that no longer belong to the cluster. These include the unknown ones if
// every member is accounted for. A new server may respond before JetStream has learnt its name.
func (r *roster) formerPeers(peers []*server.PeerInfo) (former []*server.PeerInfo) {
	accounted := map[string]bool{}
	for name := range r.responded {
		if r.isMember(name) {
			accounted[nodeOf(name)] = true
		}
	}
	for _, p := range peers {
		if r.isMember(p.Name) {
			accounted[nodeOf(p.Name)] = true
		}
	}

	for _, p := range peers {
		isNew := slices.ContainsFunc(r.members, func(m api.Member) bool { return natsserver.Hash(ServerName(m)) == p.Peer })
		if r.isFormer(p.Name) || (r.isUnknown(p.Name) && !isNew && len(accounted) == len(r.members)) {
			former = append(former, p)
		}
	}
	return former
}

// nodesOf returns the members among servers.
func (r *roster) nodesOf(servers []string) []string {
	nodes := []string{}
	for _, name := range servers {
		if r.isMember(name) {
			nodes = append(nodes, nodeOf(name))
		}
	}
	return nodes
}
