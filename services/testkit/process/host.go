package process

import (
	"cmp"
	"net"
)

// Host is the place where a node runs. The zero value is loopback in the caller's network namespace.
type Host struct {
	IP        string
	Namespace string // the path of a network namespace
}

// Hosts holds the host of each node of a cluster. Nil puts all nodes on loopback.
type Hosts []Host

// Of returns the host of node i.
func (h Hosts) Of(i int) Host {
	if h == nil {
		return Host{}
	}
	return h[i]
}

func (h Host) ip() string { return cmp.Or(h.IP, "127.0.0.1") }

// Addr moves an address from FreePorts to the host.
func (h Host) Addr(reserved string) string { return net.JoinHostPort(h.ip(), portOf(reserved)) }

// Start is the package's Start in the host's network namespace.
func (h Host) Start(dir, name string, env []string, bin string, args ...string) (*Process, error) {
	if h.Namespace != "" {
		bin, args = "nsenter", append([]string{"--net=" + h.Namespace, bin}, args...) // nsenter does not fork
	}
	return Start(dir, name, env, bin, args...)
}
