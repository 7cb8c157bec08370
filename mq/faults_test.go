package mq_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/watch"
)

// group is a cluster whose nodes serve messages.
type group struct {
	*cluster.Cluster
	mu    sync.Mutex
	nodes map[string]*mq.Service

	takes, takeBytes atomic.Int64 // of the proposed take commands
}

// somePeers tells a service that it is not alone.
type somePeers struct{ mq.Peers }

func (somePeers) Others() []string { return []string{"other"} }

type takeCounter struct {
	replica.Replica
	group *group
}

func (c takeCounter) Propose(ctx context.Context, cmd command.Command) (replica.Result, error) {
	if cmd.Kind == queuetable.KindTake {
		c.group.takes.Add(1)
		c.group.takeBytes.Add(int64(len(cmd.Payload)))
	}
	return c.Replica.Propose(ctx, cmd)
}

func startGroup(t testing.TB) *group {
	g := &group{nodes: map[string]*mq.Service{}}
	hubs := cluster.NewHubs(t)
	g.Cluster = cluster.New(t, cluster.Options{
		Nodes:    3,
		Register: func(reg *state.Registry) { lease.Register(reg); mq.Register(reg) },
		Events:   func(id string) watch.Publisher { return hubs.Events(id) },
		Before: func(m *cluster.Member) {
			leases, err := lease.New(lease.Deps{Replica: m.Replica}, lease.DefaultConfig())
			require.NoError(t, err)
			s, err := mq.New(mq.Deps{Replica: takeCounter{m.Replica, g}, Events: hubs.Of(m.ID), Leases: leases, Peers: somePeers{}}, mq.DefaultConfig())
			require.NoError(t, err)
			g.mu.Lock()
			defer g.mu.Unlock()
			g.nodes[m.ID] = s
		},
		Down: func(m *cluster.Member) { require.NoError(t, g.of(m).Drain(context.Background())) },
	})
	return g
}

func (g *group) of(m *cluster.Member) *mq.Service {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.nodes[m.ID]
}

func (g *group) submit(t *testing.T, cmd command.Command) {
	_, err := g.WaitLeader().Replica.Propose(t.Context(), cmd)
	require.NoError(t, err)
}

// checkEqual compares the states at the last entry that all nodes have applied: the lease clock
// may go on meanwhile.
func (g *group) checkEqual(t *testing.T) {
	index, _ := g.Members[0].Machine.Applied()
	var chains []uint64
	for _, m := range g.Members {
		require.NoError(t, m.Machine.WaitApplied(t.Context(), index))
		chain, known := m.Machine.ChainAt(index)
		require.True(t, known)
		chains = append(chains, chain)
	}
	require.Equal(t, []uint64{chains[0], chains[0], chains[0]}, chains, "the states differ at %d", index)
}

// flow is what producers and workers saw. Each producer numbers its messages, which have its
// name as ordering key.
type flow struct {
	t  *testing.T
	mu sync.Mutex
	// published are those that were acknowledged, or may have been stored.
	published map[string]int
	// acked is the last message of each producer that may be done with.
	acked map[string]int
	// confirmed are the messages, as producer/number, whose acknowledgement was confirmed, each with the
	// number of earlier confirmations.
	confirmed  map[string]int
	deliveries int
}

// Producers and consumers use all nodes while faults are injected. Every confirmed publish is delivered,
// no message is redelivered after a confirmed acknowledgement, and each producer's messages are handled
// in order.
func TestNoMessageIsLostUnderFaults(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startGroup(t)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute+2*cluster.SoakTime(t))
		defer cancel()
		g.submit(t, state.SetClusterVersion(clusterversion.Latest))
		wait.NoError(t, "the queue is bound", func() error {
			s := g.of(g.WaitLeader())
			_, err := s.SetTopic(ctx, &api.SetTopicRequest{Topic: "orders", TopicSpec: api.TopicSpec{OrderBy: "key", DedupeWindow: operation.Duration(time.Hour)}})
			if err == nil {
				_, err = s.SetQueue(ctx, &api.SetQueueRequest{Queue: "work", QueueSpec: api.QueueSpec{AckWait: operation.Duration(300 * time.Millisecond), MaxDeliveries: 1_000_000}})
			}
			if err == nil {
				_, err = s.Bind(ctx, &api.Binding{Topic: "orders", Queue: "work"})
			}
			return err
		})

		f := &flow{t: t, published: map[string]int{}, acked: map[string]int{}, confirmed: map[string]int{}}
		stop := make(chan struct{})
		var producers, workers sync.WaitGroup
		for p := range 4 {
			producers.Go(func() { f.produce(ctx, g, p, stop) })
		}
		working, done := context.WithCancel(ctx)
		defer done()
		for w := range 3 {
			workers.Go(func() { f.work(working, g, w) })
		}
		g.Run(ctx, cluster.Schedule{Seed: 1, For: cluster.SoakTime(t), Least: 200 * time.Millisecond, Most: 1500 * time.Millisecond})
		close(stop)
		producers.Wait()

		wait.Within(t, time.Minute, "every message is handled", func() error {
			f.mu.Lock()
			defer f.mu.Unlock()
			for key, last := range f.published {
				if f.acked[key] < last {
					return fmt.Errorf("%s: %d of %d", key, f.acked[key], last)
				}
			}
			return nil
		})
		done()
		workers.Wait()
		g.checkEqual(t)
		require.Greater(t, f.deliveries, 100)
	})
}

// produce publishes one message after the other, each again under the same id until it is
// stored.
func (f *flow) produce(ctx context.Context, g *group, number int, stop <-chan struct{}) {
	key := fmt.Sprintf("producer-%d", number)
	for n := 1; ; n++ {
		r := &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{Key: key, ID: fmt.Sprintf("%s/%d", key, n), Content: api.ContentOf([]byte(strconv.Itoa(n)))}}}
		for try := 0; ; try++ {
			op, cancel := context.WithTimeout(ctx, time.Second)
			_, err := g.of(g.Members[(number+try)%3]).Publish(op, r)
			cancel()
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				f.t.Errorf("%s: %v", key, err)
				return
			}
			f.expect(err)
			pause(ctx, 5*time.Millisecond)
		}
		f.mu.Lock()
		f.published[key] = n
		f.mu.Unlock()
		select {
		case <-stop:
			return
		default:
			pause(ctx, time.Millisecond)
		}
	}
}

func (f *flow) work(ctx context.Context, g *group, number int) {
	for try := number; ctx.Err() == nil; try++ {
		s := g.of(g.Members[try%3])
		op, cancel := context.WithTimeout(ctx, 2*time.Second)
		f.mu.Lock()
		before := len(f.confirmed) // messages confirmed so far must not be delivered again
		f.mu.Unlock()
		taken, err := s.Take(op, &api.TakeRequest{Queue: "work", Max: 10, Wait: operation.Duration(500 * time.Millisecond), Member: strconv.Itoa(number)})
		if err != nil {
			f.expect(err)
			pause(ctx, 5*time.Millisecond)
			cancel()
			continue
		}
		for _, m := range taken.Messages {
			f.handle(op, s, &m, before)
		}
		cancel()
	}
}

// handle checks the order of a message and acknowledges it.
func (f *flow) handle(ctx context.Context, s *mq.Service, m *api.Message, confirmedBefore int) {
	n, err := strconv.Atoi(string(m.Bytes()))
	require.NoError(f.t, err)
	f.mu.Lock()
	f.deliveries++
	if position, ok := f.confirmed[m.UniqueID]; ok && position < confirmedBefore {
		f.t.Errorf("%s: message %d came again after its acknowledgement was confirmed", m.Key, n)
	}
	if n > f.acked[m.Key]+1 {
		f.t.Errorf("%s: message %d came while number %d was not done with", m.Key, n, f.acked[m.Key]+1)
	}
	f.acked[m.Key] = max(f.acked[m.Key], n) // from now on it may be
	f.mu.Unlock()

	_, err = s.Settle(ctx, &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{m.Receipt}})
	switch errs.CodeOf(err) {
	case "":
		f.mu.Lock()
		if _, ok := f.confirmed[m.UniqueID]; !ok {
			f.confirmed[m.UniqueID] = len(f.confirmed)
		}
		f.mu.Unlock()
	case errs.StaleToken, errs.NotFound: // too late: another worker has it, or had
	default:
		f.expect(err)
	}
}

// expect fails the test for errors that no fault explains.
func (f *flow) expect(err error) {
	switch code := errs.CodeOf(err); {
	case code == errs.OutcomeUnknown || code == errs.NoLeader || code == errs.DeadlineExceeded || code == errs.TooManyRequests,
		code == errs.ShuttingDown || code == errs.Unavailable || code == errs.Canceled || strings.Contains(err.Error(), "context"):
	default:
		f.t.Errorf("%v", err)
	}
}

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
