// Package doors provides the parts that a node's listeners share, whatever their protocol: TLS, and
// limits on memory, file descriptors and request rates. A "door" is a listener.
//
// Package server creates one [Guard], from which each listener gets its [Door]. A nil Guard, as in tests
// of a single listener, uses DefaultConfig and has no limits.
package doors

import (
	"log/slog"
	"math"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"nekoq/internal/ipnet"
	"nekoq/internal/syncmap"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
	"nekoq/services/memory"
)

// Config is the section [doors].
type Config struct {
	Names       []string `koanf:"names" doc:"Host names, such as nekoq.test, that HTTP listeners on a loopback address accept in addition to localhost and IP addresses. Other names are rejected to prevent DNS rebinding attacks."`
	MemoryBytes int64    `koanf:"memory_bytes" doc:"Memory for partly received requests and unread responses across all listeners and connections, in bytes. When it is used up, the clients that have stopped sending or reading are disconnected. If there are none, large requests wait or are rejected."`
	SpareFiles  int64    `koanf:"spare_files" doc:"File descriptors reserved for the node's own files and outgoing connections. Listeners accept no connection that would use them. If the system limit is less than twice this value, half of the limit is reserved."`

	ProxyProtocolFrom []string `koanf:"proxy_protocol_from" doc:"Addresses or networks of load balancers, such as 10.0.0.0/28, that send the client's address in a PROXY protocol header (version 1 or 2). All TCP listeners for clients require the header from them, and trust it from nobody else."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{Names: []string{}, MemoryBytes: 128 << 20, SpareFiles: 256, ProxyProtocolFrom: []string{}}
}

// Validate returns an error for each invalid setting, with a field path relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	for _, name := range c.Names {
		valid := name != "" && !strings.ContainsAny(name, ":/*@ ")
		bad.Want(valid, "names", name, "host names without scheme or port, such as nekoq.test")
	}
	bad.Number("memory_bytes", c.MemoryBytes, 16<<20, 16<<30, "bytes")
	bad.Number("spare_files", c.SpareFiles, 64, 1<<16, "files")

	bad.Number("proxy_protocol_from", int64(len(c.ProxyProtocolFrom)), 0, maxBalancers, "entries")
	for _, network := range c.ProxyProtocolFrom {
		_, err := ipnet.Parse(network)
		bad.Want(err == nil, "proxy_protocol_from", network, "addresses or networks, such as 10.0.0.5 or 10.0.0.0/28")
	}
	return bad
}

// LargestRequest returns the maximum request size for which a listener's memory share is always large enough.
func (c Config) LargestRequest() int64 { return c.MemoryBytes / 2 }

// Guard holds the budgets and TLS state that a node's listeners share. It is safe for concurrent use.
type Guard struct {
	cfg     Config
	log     *slog.Logger
	memory  *link.Budget
	files   *descriptors
	waiting waitingRequests
	tls     *tlsdoor.Keeper // nil disables TLS
	// Rates limits each caller's request rate. It must be set before the first call of Door.
	Rates *limits.Limiter
	// Requests is the memory budget for decoded bodies and responses. It must be set before the first call of Door.
	Requests *memory.Budget
	// Listen replaces TCP listeners in tests. It must be set before the first call of Door.
	Listen func(addr string) (net.Listener, error)

	mu         sync.Mutex
	doors      map[string]*Door
	connLimits map[string]*ConnLimit // by setting
}

// New returns the Guard of a node.
func New(cfg Config, log *slog.Logger) *Guard {
	g := &Guard{
		cfg: cfg, log: log, doors: map[string]*Door{},
		memory: link.NewBudget(cfg.MemoryBytes), files: &descriptors{limit: maxConnections(cfg.SpareFiles), log: log},
	}
	g.memory.Log = log
	return g
}

// Door is one listener's share of the node's budgets. The listener opens its ports through it.
type Door struct {
	name  string
	guard *Guard
	// Memory is the share, in bytes, for partly received requests and unread responses.
	Memory *link.Share
	// Rates limits each caller's request rate; nil has no limits.
	Rates *limits.Limiter
	// Requests is the memory for decoded bodies and responses of all listeners; nil has no limit.
	Requests *memory.Budget

	open      syncmap.Map // of *limitedConn
	suspended atomic.Bool
}

// Name returns the name of the listener, as access rules and rate limits spell it.
func (d *Door) Name() string { return d.name }

// Door returns the Door of the named listener, such as "http". If g is nil, its shares are unlimited.
func (g *Guard) Door(name string) *Door {
	if g == nil {
		log := slog.New(slog.DiscardHandler)
		unlimited := &Guard{cfg: DefaultConfig(), log: log, files: &descriptors{limit: math.MaxInt64, log: log}}
		return &Door{name: name, open: syncmap.New(), guard: unlimited}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.doors[name] == nil {
		g.doors[name] = &Door{name: name, open: syncmap.New(), guard: g, Memory: g.memory.Share(), Rates: g.Rates, Requests: g.Requests}
		g.doors[name].Memory.Name = name
	}
	return g.doors[name]
}
