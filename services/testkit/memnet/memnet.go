// Package memnet is an in-memory network that behaves like TCP, and can delay, drop and cut the traffic
// between its hosts. It blocks only in ways that let the clock of testing/synctest advance.
//
// All hosts share the ports of one loopback address, like the processes of one machine, so settings and
// certificates for 127.0.0.1 work. It is safe for concurrent use. Test code only.
package memnet

import (
	"net"
	"sync"
	"time"
)

// DefaultLatency is how long bytes travel one way. Without latency, a client that sends request after
// request would keep the virtual clock from advancing.
const DefaultLatency = 500 * time.Microsecond

// Network connects hosts. Faults refer to the names of hosts, so they outlast a restart.
type Network struct {
	mu        sync.Mutex // also guards the hosts, listeners and connections
	latency   time.Duration
	faults    map[route]fault
	changed   chan struct{}     // closed and replaced when the faults change or a host crashes
	listeners map[int]*listener // by port
	conns     map[*conn]struct{}
	hosts     []*Host
	lastPort  int
}

// route is one direction between two hosts.
type route struct{ from, to string }

func (r route) back() route { return route{r.to, r.from} }

type fault struct {
	delay     time.Duration
	drop, cut bool
}

// New returns a network without faults.
func New() *Network {
	return &Network{
		latency: DefaultLatency, faults: map[route]fault{}, changed: make(chan struct{}),
		listeners: map[int]*listener{}, conns: map[*conn]struct{}{}, lastPort: 10000,
	}
}

// NewHost adds a host. Hosts of the same name share their faults, but crash separately.
func (n *Network) NewHost(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{network: n, name: name}
	n.hosts = append(n.hosts, h)
	return h
}

// Reserve returns an address that no listener on port 0 will get.
func (n *Network) Reserve() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return address(n.nextPort()).String()
}

func (n *Network) nextPort() int {
	n.lastPort++
	return n.lastPort
}

func address(port int) *net.TCPAddr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

// SetLatency replaces DefaultLatency.
func (n *Network) SetLatency(d time.Duration) { n.change(func() { n.latency = d }) }

// Delay adds d to the latency from one host to another.
func (n *Network) Delay(from, to string, d time.Duration) {
	n.setFault(route{from, to}, func(f *fault) { f.delay = d })
}

// Drop loses the packets from one host to another. As with TCP, connections stay open, dials hang, and
// what was written arrives after Heal.
func (n *Network) Drop(from, to string) {
	n.setFault(route{from, to}, func(f *fault) { f.drop = true })
}

// Cut resets the connections between two hosts, which loses the bytes in flight, and refuses new ones.
func (n *Network) Cut(a, b string) {
	for _, r := range []route{{a, b}, {b, a}} {
		n.setFault(r, func(f *fault) { f.cut = true })
	}
}

// Heal removes all faults.
func (n *Network) Heal() { n.change(func() { clear(n.faults) }) }

// Close crashes all hosts.
func (n *Network) Close() {
	n.change(func() {
		for _, h := range n.hosts {
			h.crashed = true
		}
	})
}

func (n *Network) setFault(r route, set func(*fault)) {
	n.change(func() {
		f := n.faults[r]
		set(&f)
		n.faults[r] = f
	})
}

// change runs apply under the lock, and carries the consequences to listeners, connections and dials.
func (n *Network) change(apply func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	apply()

	for port, l := range n.listeners {
		if l.host.crashed {
			delete(n.listeners, port)
		}
	}
	for c := range n.conns {
		if c.host.crashed || n.faults[c.out.route].cut {
			c.reset()
		}
		c.in.changed.Broadcast()
		c.out.changed.Broadcast()
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// travelTime is how long bytes that are sent now take.
func (n *Network) travelTime(r route) time.Duration { return n.latency + n.faults[r].delay }
