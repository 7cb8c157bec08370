package client

import (
	"context"
	"sync"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

// Registration is a request of [Naming.Register]. The fields that matter:
//
//	Service      string           // required
//	Area         string           // default "default"
//	InstanceSpec api.InstanceSpec // the address and the metadata
type Registration = api.Registration

// InstanceSpec describes an instance of a service. The fields that matter:
//
//	Addresses []string          // default: the address from which the client connects
//	Port      int               // the main port
//	Tags      []string          // for an InstanceFilter
//	Metadata  map[string]string // for your own use
type InstanceSpec = api.InstanceSpec

// Instance is a registered instance of a service. The fields that matter:
//
//	ID        string            // unique within the service and area
//	Addresses []string          // the preferred one comes first
//	Port      int               // the main port
//	Status    string            // passing, warning or critical
//	Metadata  map[string]string // as registered
type Instance = api.Instance

// Further types used by [Naming]. They are documented in package naming/api.
type (
	Instances      = api.Instances
	InstancePort   = api.Port
	InstanceFilter = api.Filter
	HealthCheck    = api.Check
	QueryInstances = api.QueryRequest
)

// NamingConfig configures service discovery. The zero value suits most programs.
type NamingConfig struct {
	// Program is the name under which this program is listed as a subscriber of the services that it
	// uses. Default: the first service that it has registered, or else Config.Name and the host name.
	Program string
	// CacheDir is a directory that caches the instance lists of Resolve and Watch, so that the program
	// can start while no server responds. Empty caches them only in memory.
	CacheDir string
	// UnhealthyAfter and RemoveAfter are the times without a heartbeat after which this program's
	// instances become critical and are removed. Defaults 15 s and 30 s.
	UnhealthyAfter, RemoveAfter time.Duration
	// KeepOnClose leaves the instances registered when the client is closed, until they expire.
	// It is for a program that registers other processes, and does so again after its restart.
	KeepOnClose bool
}

// Naming provides service discovery: it registers instances of services and looks them up.
type Naming struct{ c *Client }

// Naming returns the API of service discovery.
func (c *Client) Naming() Naming { return Naming{c} }

// Register registers an instance of a service until the returned handle or the client is closed. It
// returns once a server has the instance. A single heartbeat then keeps all instances of this client
// alive, through any server and even without a leader. If a server has lost the instances, the client
// registers them again.
//
// A persistent instance needs no heartbeat and outlives the program. Closing the client does not remove
// it; use [Registered.Close].
func (n Naming) Register(ctx context.Context, r Registration) (*Registered, error) {
	return n.c.registrar.register(ctx, r)
}

// Resolve returns the instances of a service; the list is empty for an unknown service. The first call
// queries a server and starts a watch, and later calls return from a local cache. While no server
// responds, Resolve returns the last known list.
//
// The list is shared and must not be modified. The watch stops after ten minutes without use.
func (n Naming) Resolve(ctx context.Context, service string, f InstanceFilter) (*Instances, error) {
	l, err := n.c.lookups.open(service, f, false /* watch */)
	if err != nil {
		return nil, err
	}
	return l.await(ctx)
}

// Watch watches the instances of a service. It shares the cache of Resolve.
func (n Naming) Watch(service string, f InstanceFilter) (*InstanceWatch, error) {
	l, err := n.c.lookups.open(service, f, true /* watch */)
	if err != nil {
		return nil, err
	}
	return &InstanceWatch{lookup: l, closed: make(chan struct{})}, nil
}

// Query fetches the instances of a service from a server, bypassing the cache.
func (n Naming) Query(ctx context.Context, req QueryInstances) (Instances, error) {
	if req.Subscriber == "" {
		req.Subscriber = n.c.subscriberName()
	}
	return value(Call(ctx, n.c, &api.Query, &req))
}

// subscriberName returns this client's name in a service's list of subscribers.
func (c *Client) subscriberName() string {
	if c.cfg.Naming.Program != "" {
		return c.cfg.Naming.Program
	}
	if service := c.registrar.firstService(); service != "" {
		return service
	}
	return c.cfg.instanceName()
}

// InstanceWatch is a watch of one service. Only one goroutine may call Next; any may call Current, Err and Close.
type InstanceWatch struct {
	lookup *lookup
	seen   *Instances

	closeOnce sync.Once
	closed    chan struct{}
}

// Next returns the first list as soon as it is available, and on later calls waits for a change. It fails
// if ctx ends, after which it may be called again. It also fails if the client is closed or on a
// permanent error, such as an invalid name.
func (w *InstanceWatch) Next(ctx context.Context) (*Instances, error) {
	for {
		list, changed, err := w.lookup.snapshot()
		if list != nil && list != w.seen {
			w.seen = list
			return list, nil
		}
		if err != nil {
			return nil, err
		}

		select {
		case <-changed:
		case <-w.closed:
			return nil, errs.New(errs.Canceled, "the watch is closed")
		case <-ctx.Done():
			return nil, errs.From(ctx.Err())
		}
	}
}

// Current returns the latest list, or nil before the first one has arrived.
func (w *InstanceWatch) Current() *Instances { return w.lookup.cur.Load() }

// Err returns the reason why the list may be stale, such as unreachable servers, or nil if the watch is healthy.
func (w *InstanceWatch) Err() error {
	if err := w.lookup.currentErr(); err != nil {
		return err
	}
	return w.lookup.stream.Load().behindErr()
}

// Close ends the watch, and fails a Next that is waiting. It may be called more than once.
func (w *InstanceWatch) Close() {
	w.closeOnce.Do(func() {
		close(w.closed)
		w.lookup.release()
	})
}
