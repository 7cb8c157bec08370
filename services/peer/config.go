package peer

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
)

// Config holds the node-to-node settings of the [cluster] section.
type Config struct {
	Listen           string        `koanf:"listen" doc:"Listen address (host:port) of the node-to-node port."`
	Advertise        string        `koanf:"advertise" doc:"Address (host:port) at which other nodes reach this node. Empty uses the listen address or, if that is all interfaces, this node's entry in peers."`
	Peers            []string      `koanf:"peers" doc:"Initial nodes of the cluster, as id=host:port; the list must be the same on each of them. After the first start it only helps to find the other nodes."`
	Join             []string      `koanf:"join" doc:"Addresses (host:port) of existing nodes. A new node asks them to join an insecure cluster. In a secure cluster, it announces itself to them after nekoq cluster join."`
	JoinToken        string        `koanf:"join_token" secret:"true" doc:"Shared secret that a node must send to join an insecure cluster through cluster.join. Empty requires none. A secure cluster uses invitations instead."`
	Replica          bool          `koanf:"replica" doc:"Join an insecure cluster as a read replica, which does not vote until nekoq cluster promote. In a secure cluster, the invitation sets the role."`
	AutoUpgrade      bool          `koanf:"auto_upgrade" doc:"Raise the cluster version as soon as all nodes support a newer one. If false on any node, or on a LocalSwitch, the previous binary can return until nekoq cluster finalize."`
	BootstrapWait    time.Duration `koanf:"bootstrap_wait" doc:"How long the first start waits for all peers before a majority of them is enough."`
	DialTimeout      time.Duration `koanf:"dial_timeout" doc:"Timeout for opening a connection to another node."`
	HandshakeTimeout time.Duration `koanf:"handshake_timeout" doc:"Timeout for the handshake of a node-to-node connection."`
	CallTimeout      time.Duration `koanf:"call_timeout" doc:"Timeout for an administrative call between nodes."`
	RedialMin        time.Duration `koanf:"redial_min" doc:"Delay after the first failed attempt to reach a node; it doubles up to redial_max."`
	RedialMax        time.Duration `koanf:"redial_max" doc:"Maximum delay between attempts to reach a node."`
	PingInterval     time.Duration `koanf:"peer_ping_interval" doc:"How often each node pings every other node."`
	DeadAfter        time.Duration `koanf:"dead_after" doc:"How long a node may be silent before it is reported as dead. It is never removed automatically. A node that lags by this much is behind: it is not ready, and clients prefer another."`
	CatchUpEntries   int64         `koanf:"catch_up_entries" doc:"Maximum lag, in log entries, at which a joining node can become a voter."`
	CatchUpHold      time.Duration `koanf:"catch_up_hold" doc:"How long a joining node must stay caught up before it becomes a voter."`
	HashInterval     time.Duration `koanf:"hash_interval" doc:"How often the leader compares the nodes' state hashes. 0 disables the comparison."`
	MaxConnections   int           `koanf:"max_peer_connections" doc:"Maximum number of incoming node-to-node connections. Beyond it, the node with the most loses its oldest, but every member may keep 16."`
	MaxStrangers     int           `koanf:"max_peer_strangers" doc:"Maximum number of connections to the node-to-node port that have not yet identified themselves as nodes. Beyond it, the oldest is closed."`
}

// DefaultConfig returns the defaults, which suit nodes in one data centre.
func DefaultConfig() Config {
	return Config{
		Listen:           "127.0.0.1:9311",
		Peers:            []string{},
		Join:             []string{},
		AutoUpgrade:      true,
		BootstrapWait:    10 * time.Second,
		DialTimeout:      2 * time.Second,
		HandshakeTimeout: 5 * time.Second,
		CallTimeout:      5 * time.Second,
		RedialMin:        50 * time.Millisecond,
		RedialMax:        2 * time.Second,
		PingInterval:     time.Second,
		DeadAfter:        5 * time.Second,
		CatchUpEntries:   256,
		CatchUpHold:      time.Second,
		HashInterval:     time.Minute,
		MaxConnections:   1024,
		MaxStrangers:     256,
	}
}

// Validate returns an error for each invalid field. It applies in every mode; ValidateFor adds the checks
// for cluster mode.
func (c Config) Validate() []error {
	var out errs.Limits
	report := func(err error) {
		if err != nil {
			out = append(out, err)
		}
	}

	report(checkAddress("listen", c.Listen, true /* listen */))
	if c.Advertise != "" {
		report(checkAddress("advertise", c.Advertise, false /* listen */))
	}
	_, problems := ParsePeers(c.Peers)
	out = append(out, problems...)
	for i, a := range c.Join {
		report(checkAddress(fmt.Sprintf("join[%d]", i), a, false /* listen */))
	}

	out.Time("bootstrap_wait", c.BootstrapWait, 0, time.Hour)
	out.Time("dial_timeout", c.DialTimeout, 10*time.Millisecond, time.Minute)
	out.Time("handshake_timeout", c.HandshakeTimeout, 10*time.Millisecond, time.Minute)
	out.Time("call_timeout", c.CallTimeout, 10*time.Millisecond, time.Minute)
	out.Time("redial_min", c.RedialMin, time.Millisecond, c.RedialMax)
	out.Time("redial_max", c.RedialMax, time.Millisecond, time.Minute)
	out.Time("peer_ping_interval", c.PingInterval, 10*time.Millisecond, time.Minute)
	out.Time("dead_after", c.DeadAfter, 2*c.PingInterval, time.Hour)
	out.Time("catch_up_hold", c.CatchUpHold, 0, time.Hour)
	out.Time("hash_interval", c.HashInterval, 0, 24*time.Hour)
	out.Number("catch_up_entries", c.CatchUpEntries, 1, 1<<20, "log entries")
	out.Number("max_peer_connections", int64(c.MaxConnections), 8, 1<<16, "connections")
	out.Number("max_peer_strangers", int64(c.MaxStrangers), 8, 1<<16, "connections")
	return out
}

// CheckID returns an error that names field if id is not a valid node ID.
func CheckID(field, id string) error { return table.CheckID(field, id) }

// ValidateFor runs the additional checks for cluster mode: the node needs an address that other nodes can
// reach, and Peers, if set, must include nodeID.
func (c Config) ValidateFor(nodeID string) (out []error) {
	peers, problems := ParsePeers(c.Peers)
	if len(problems) > 0 {
		return nil // Validate reports them
	}
	if host, _, err := net.SplitHostPort(c.Listen); err == nil && c.Advertise == "" && len(peers) == 0 {
		if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
			out = append(out, errs.Invalid("advertise", "",
				fmt.Sprintf("the address at which other nodes reach this one, because listen = %q covers all interfaces", c.Listen)))
		}
	}
	if c.Replica && len(peers) > 0 && len(c.Join) == 0 {
		out = append(out, errs.Invalid("replica", true, "false on the initial nodes, which vote; add a read replica with `nekoq cluster invite --replica`"))
	}
	if len(peers) > 0 && !slices.ContainsFunc(peers, func(p Peer) bool { return p.ID == nodeID }) {
		out = append(out, errs.Invalid("peers", strings.Join(c.Peers, ", "),
			fmt.Sprintf("a list that includes this node's own entry (%s=host:port)", nodeID)))
	}
	return out
}

// Peer is one entry of cluster.peers, the list of initial nodes.
type Peer struct {
	ID      string
	Address string
}

// ParsePeers parses id=host:port entries and returns them sorted by ID.
func ParsePeers(list []string) ([]Peer, []error) {
	var out []Peer
	var problems []error
	byID := map[string]int{}
	byAddr := map[string]int{}
	for i, entry := range list {
		field := fmt.Sprintf("peers[%d]", i)
		id, addr, ok := strings.Cut(entry, "=")
		if !ok {
			problems = append(problems, errs.Invalid(field, entry, "id=host:port"))
			continue
		}

		id = strings.TrimSpace(id)
		addr = strings.TrimSpace(addr)
		if err := table.CheckID(field, id); err != nil {
			problems = append(problems, err)
			continue
		}
		if err := checkAddress(field, addr, false /* listen */); err != nil {
			problems = append(problems, err)
			continue
		}

		if j, dup := byID[id]; dup {
			problems = append(problems, errs.Invalid(field, entry, fmt.Sprintf("each node only once; %q is also in peers[%d]", id, j)))
			continue
		}
		if j, dup := byAddr[addr]; dup {
			problems = append(problems, errs.Invalid(field, entry, fmt.Sprintf("each address only once; %q is also in peers[%d]", addr, j)))
			continue
		}
		byID[id] = i
		byAddr[addr] = i
		out = append(out, Peer{ID: id, Address: addr})
	}

	if len(list) > table.MaxMembers {
		problems = append(problems, errs.Invalid("peers", len(list), fmt.Sprintf("at most %d nodes", table.MaxMembers)))
	}
	slices.SortFunc(out, func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
	return out, problems
}

// checkAddress validates a host:port address. Only a listen address may omit the host, cover all
// interfaces or use port 0.
func checkAddress(field, addr string, listen bool) error {
	const want = "host:port with a port from 1 to 65535"
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errs.Invalid(field, addr, want)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || len(addr) > table.MaxAddress {
		return errs.Invalid(field, addr, want)
	}
	if listen {
		return nil
	}

	if n == 0 || host == "" {
		return errs.Invalid(field, addr, want)
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		return errs.Invalid(field, addr, "an address that other nodes can reach, not "+host)
	}
	return nil
}
