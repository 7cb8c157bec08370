// Package query answers the reading operations of traces, span metrics and logs for the whole cluster.
//
// The node that receives a query asks every node for its share, on behalf of the caller, so each node
// applies the caller's permissions itself. It merges the responses and names the nodes that gave none.
// A Service is safe for concurrent use.
package query

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/operation"
	"nekoq/traces/api"
	"nekoq/traces/internal/stats"
	"nekoq/traces/internal/store"
)

const (
	defaultNodeTimeout = 3 * time.Second
	maxResponseBytes   = 8 << 20

	maxQueries   = 16               // that this node merges at once
	maxScans     = 4                // of this node's files at once
	maxFollowers = 128              // of logs, through this node
	maxWaiters   = 8 * maxFollowers // for this node's logs, from all nodes
	maxQueueTime = 10 * time.Second
)

// Nodes reaches the other nodes of the cluster.
type Nodes interface {
	operation.Nodes
	Others() []string
}

// Deps are the dependencies of the service.
type Deps struct {
	Store  *store.Store
	Stats  *stats.Stats
	Nodes  Nodes
	Clock  clock.Clock
	Logger *slog.Logger

	// NodeTimeout is how long another node may take before it counts as missing. It defaults to 3 s.
	NodeTimeout time.Duration
}

// Service answers queries on one node.
type Service struct {
	Deps
	queries, scans, followers, waiters limiter

	serving context.Context // ends with Drain
	drain   context.CancelFunc
}

// New returns a service.
func New(d Deps) *Service {
	d.NodeTimeout = cmp.Or(d.NodeTimeout, defaultNodeTimeout)
	serving, drain := context.WithCancel(context.Background())
	return &Service{
		serving:   serving,
		drain:     drain,
		Deps:      d,
		queries:   newLimiter("queries", maxQueries, maxQueueTime),
		scans:     newLimiter("searches", maxScans, maxQueueTime),
		followers: newLimiter("log followers", maxFollowers, 0),
		waiters:   newLimiter("waits for logs", maxWaiters, 0),
	}
}

// Drain ends the waits for logs, which would delay a shutdown.
func (s *Service) Drain() { s.drain() }

// Operations returns the operations for clients and those between nodes.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.GetTrace.Do(limited(s.queries, s.getTrace)),
		api.FindTraces.Do(limited(s.queries, s.findTraces)),
		api.ListServices.Do(limited(s.queries, s.listServices)),
		api.GetMetrics.Do(limited(s.queries, s.getMetrics)),
		api.GetMap.Do(limited(s.queries, s.getMap)),
		api.FindLogs.Do(s.findLogs),

		nodeTrace.Do(limited(s.scans, s.localTrace)),
		nodeFind.Do(limited(s.scans, s.localFind)),
		nodeFailed.Do(limited(s.scans, s.localFailed)),
		nodeTotals.Do(limited(s.scans, s.localTotals)),
		nodeHistory.Do(limited(s.scans, s.localHistory)),
		nodeLinks.Do(limited(s.scans, s.localLinks)),
		nodeLogs.Do(s.localLogs),
	}
}

type handler[Q, A any] = func(context.Context, *Q) (*A, error)

// members returns all nodes, this one first.
func (s *Service) members() []string { return append([]string{s.Nodes.Self()}, s.Nodes.Others()...) }

// ask sends a request to one node, which may be this one.
func ask[Q, A any](ctx context.Context, s *Service, node string, call *operation.Call[Q, A], local handler[Q, A], q *Q) (*A, error) {
	if node == s.Nodes.Self() {
		return local(ctx, q)
	}
	return operation.CallNode(ctx, s.Nodes, node, call, q)
}

// nodeResponse is the response of one node.
type nodeResponse[A any] struct {
	node     string
	response *A
}

// gather asks all nodes in parallel. Another node that fails or is too slow is missing.
// A failure of this node fails the query.
func gather[Q, A any](
	ctx context.Context, s *Service, call *operation.Call[Q, A], local handler[Q, A], request func(node string) *Q,
) ([]nodeResponse[A], api.Coverage, error) {
	timeout := s.NodeTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)*3/4) // leaves time to respond
	}
	remoteCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	nodes := s.members()
	responses := make([]*A, len(nodes))
	failures := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i := 1; i < len(nodes); i++ {
		wg.Go(func() {
			responses[i], failures[i] = operation.CallNode(remoteCtx, s.Nodes, nodes[i], call, request(nodes[i]))
		})
	}
	if responses[0], failures[0] = local(ctx, request(nodes[0])); failures[0] != nil {
		cancel()
	}
	wg.Wait()
	if err := failures[0]; err != nil {
		return nil, api.Coverage{}, err
	}
	if err := ctx.Err(); err != nil {
		return nil, api.Coverage{}, err
	}

	var shares []nodeResponse[A]
	var coverage api.Coverage
	for i, node := range nodes {
		if failures[i] != nil {
			s.Logger.Debug("a node is missing from a query", "node", node, "operation", call.Name, "error", failures[i])
			coverage.MissingNodes = append(coverage.MissingNodes, node)
		} else {
			shares = append(shares, nodeResponse[A]{node, responses[i]})
		}
	}
	slices.Sort(coverage.MissingNodes)
	return shares, coverage, nil
}

// visible returns the test for whether the caller may read a service.
func visible(ctx context.Context) func(service string) bool {
	resource := api.ServiceResource("")
	return auth.SightOf(ctx, resource.Service, resource.Kind).Shows
}

// fitting returns how many leading items fit into a response, as JSON. One item always fits.
func fitting[T any](items []T, maxCount int) int {
	size := 0
	for i := range items {
		encoded, _ := json.Marshal(&items[i]) // spans and log records always encode
		if size += len(encoded); i == maxCount || (i > 0 && size > maxResponseBytes) {
			return i
		}
	}
	return len(items)
}
