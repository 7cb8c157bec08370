// Package doors holds what all doors of a node share, whatever protocol they speak.
//
// Package server makes one Guard and hands it to every door. A nil Guard, as in tests
// of one door, has the values of DefaultConfig.
package doors

import (
	"log/slog"
	"net"
	"strings"
	"sync"

	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
	"nekoq/services/memory"
)

// Config is the section [doors].
type Config struct {
	Names       []string `koanf:"names" doc:"Host names, such as nekoq.test, that HTTP listeners on a loopback address accept in addition to localhost and IP addresses. Other names are rejected to prevent DNS rebinding attacks."`
	MemoryBytes int64    `koanf:"memory_bytes" doc:"Memory for partly received requests and unread responses across all listeners and connections, in bytes. A listener that has used its share rejects further requests; other listeners are unaffected."`
	SpareFiles  int64    `koanf:"spare_files" doc:"File descriptors reserved for the node's own files and outgoing connections. Listeners accept no connection that would use them. If the system limit is less than twice this value, half of the limit is reserved."`
}

// DefaultConfig gives the values that are used where nothing is set.
func DefaultConfig() Config {
	return Config{Names: []string{}, MemoryBytes: 128 << 20, SpareFiles: 256}
}

// Validate gives every mistake, each with the path of the field relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	for _, name := range c.Names {
		plain := name != "" && !strings.ContainsAny(name, ":/*@ ")
		bad.Want(plain, "names", name, "host names without scheme or port, such as nekoq.test")
	}
	bad.Number("memory_bytes", c.MemoryBytes, 16<<20, 16<<30, "bytes")
	bad.Number("spare_files", c.SpareFiles, 64, 1<<16, "files")
	return bad
}

// LargestRequest is what one request may have at most, so that a door always has room for
// one of them.
func (c Config) LargestRequest() int64 { return c.MemoryBytes / 2 }

// Guard is what the doors of one node have in common. It is safe for concurrent use.
type Guard struct {
	cfg           Config
	log           *slog.Logger
	memory, files *link.Budget
	tls           *tlsdoor.Keeper // nil has no TLS
	// Rates bound the requests of each caller. They are set before the first door is given.
	Rates *limits.Limiter
	// Requests is the memory for decoded bodies and responses. It is set like Rates.
	Requests *memory.Budget
	// Listen replaces TCP listeners, for tests. It is set like Rates.
	Listen func(addr string) (net.Listener, error)

	mu    sync.Mutex
	doors map[string]*Door
}

// New makes the Guard of a node.
func New(cfg Config, log *slog.Logger) *Guard {
	return &Guard{
		cfg: cfg, log: log, doors: map[string]*Door{},
		memory: link.NewBudget(cfg.MemoryBytes), files: link.NewBudget(connections(cfg.SpareFiles)),
	}
}

// Door is one door of the node, with its shares of what there is for all.
type Door struct {
	name  string
	guard *Guard
	// Memory is for what is unfinished, in bytes.
	Memory *link.Share
	// Rates bound the requests of each caller; nil has no limits.
	Rates *limits.Limiter
	// Requests is the memory for decoded bodies and responses of all listeners; nil has no limit.
	Requests *memory.Budget
	conns    *link.Share
}

// Door gives the door of that name, such as "http". Of a nil Guard its shares have no end.
func (g *Guard) Door(name string) *Door {
	if g == nil {
		return &Door{name: name, guard: &Guard{cfg: DefaultConfig(), log: slog.New(slog.DiscardHandler)}}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.doors[name] == nil {
		g.doors[name] = &Door{name: name, guard: g, Memory: g.memory.Share(), Rates: g.Rates, Requests: g.Requests, conns: g.files.Share()}
	}
	return g.doors[name]
}
