package audit

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/audit/api"
	"nekoq/services/audit/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// The leader is killed repeatedly while clients write. Each acknowledged change has one entry, no entry
// records a change that did not happen, and all nodes have the same hash chain.
func TestEveryChangeHasOneEntry(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		services := map[string]*Service{}
		c := cluster.New(t, cluster.Options{
			Memory: true, Register: Register,
			Before: func(m *cluster.Member) {
				services[m.ID] = New(Deps{Replica: m.Replica, Clock: clock.System(), Logger: slog.New(slog.DiscardHandler)}, DefaultConfig())
			},
		})

		// A write is not retried, so its outcome may be unknown.
		const writers, writes = 4, 60
		acknowledged, refused := sync.Map{}, sync.Map{}
		var wg sync.WaitGroup
		restarting := make(chan struct{}, 1) // guards Member.Replica; waiting for a mutex would stop the clock
		for w := range writers {
			wg.Go(func() {
				for i := range writes {
					time.Sleep(20 * time.Millisecond) // so that the writes span both elections
					id := fmt.Sprintf("w%d-%d", w, i)
					cmd := register.Append(fmt.Sprintf("key%d", w), "x")
					auth.Principal{Name: "alice", Door: "test", Addr: "10.0.0.1:9", Request: id}.Sign(&cmd)

					restarting <- struct{}{}
					to := c.Members[i%len(c.Members)].Replica
					<-restarting
					if to == nil {
						continue
					}
					ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
					_, err := to.Propose(ctx, cmd)
					cancel()
					switch {
					case err == nil:
						acknowledged.Store(id, true)
					case errs.Has(err, errs.NoLeader) || errs.Has(err, errs.TooManyRequests) || errs.Has(err, errs.DeadlineExceeded):
						refused.Store(id, true)
					}
				}
			})
		}
		for range 2 {
			leader := c.WaitLeader()
			time.Sleep(200 * time.Millisecond)
			restarting <- struct{}{}
			leader.Kill()
			<-restarting
			c.WaitLeaderBut(leader)
			restarting <- struct{}{}
			leader.Start()
			<-restarting
		}
		wg.Wait()
		c.WaitLeader()
		c.WaitEqual()

		count := map[string]int{}
		changes := 0
		view := c.Members[0].Machine.View()
		require.NoError(t, table.ScanOldestFirst(view, 0, func(l *table.Line) bool {
			if l.Request != "" {
				count[l.Request]++
				require.Equal(t, "test:alice", l.Actor)
				require.Equal(t, "10.0.0.1", l.From)
			}
			return true
		}))
		for w := range writers {
			changes += len(register.Get(view, fmt.Sprintf("key%d", w)))
		}
		view.Release()
		require.Equal(t, changes, len(count), "one line for each change")
		for id, n := range count {
			require.Equal(t, 1, n, id)
			_, not := refused.Load(id)
			require.False(t, not, "%s was refused, and has a line", id)
		}
		acknowledged.Range(func(id, _ any) bool {
			require.Equal(t, 1, count[id.(string)], "%s was acknowledged, and has no line", id)
			return true
		})

		head := ""
		for _, m := range c.Members {
			v, err := services[m.ID].verify(t.Context(), &api.VerifyRequest{Head: head})
			require.NoError(t, err)
			require.True(t, v.OK, v.Reason)
			require.True(t, head == "" || head == v.Head)
			head = v.Head
		}

		// At its limit the oldest lines go, and the service goes on.
		leader := c.WaitLeader()
		small := DefaultConfig()
		small.MaxBytes = 3000
		for _, s := range services {
			s.SetConfig(small)
		}
		wait.NoError(t, "old lines make room", func() error {
			v, err := services[leader.ID].verify(t.Context(), &api.VerifyRequest{Head: head})
			if err != nil || !v.OK || v.Bytes > 3000 {
				return fmt.Errorf("%+v %w", v, err)
			}
			return nil
		})

		v, err := services[leader.ID].verify(t.Context(), &api.VerifyRequest{Head: fmt.Sprintf("1-%064d", 0)})
		require.NoError(t, err)
		require.False(t, v.OK, "the entry of this head was trimmed")
		require.Contains(t, v.Reason, "could not be checked")
		require.Zero(t, v.Broken)
		require.NotEmpty(t, v.Head)
		leader.Put(t.Context(), "after", "x")
	})
}

// proposer records proposals, and fails on demand.
type proposer struct {
	replica.Replica
	mu   sync.Mutex
	err  error
	seen []table.RequestBatch
}

func (p *proposer) NodeID() string                                          { return "n1" }
func (p *proposer) OnLeader(string, func(ctx context.Context, term uint64)) {}

// A flood of rejected requests leaves few entries, regardless of their addresses.
func TestRejectedRequestsAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &proposer{}
		s := New(Deps{Replica: p, Clock: clock.System(), Logger: slog.New(slog.DiscardHandler)}, DefaultConfig())
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.Run(ctx)
		}()

		refusal := errs.New(errs.Forbidden, "no rule allows it")
		knock := func(from string, times int) {
			for range times {
				s.Note(auth.Principal{Name: "anonymous", Door: "http", Addr: from + ":1"}, "key", "app/db", "read", refusal)
			}
		}
		lines := func() (n, count int) {
			p.mu.Lock()
			defer p.mu.Unlock()
			for _, seen := range p.seen {
				for _, l := range seen.Lines {
					n++
					count += int(l.Count)
				}
			}
			return n, count
		}

		// Repeated denials of one client make one line, which is kept until there is a leader.
		p.err = errs.New(errs.NoLeader, "none")
		knock("10.0.0.1", 1000)
		time.Sleep(5 * time.Second)
		p.mu.Lock()
		p.err = nil
		p.mu.Unlock()
		time.Sleep(2 * time.Second)
		n, count := lines()
		require.Equal(t, []int{1, 1000}, []int{n, count})

		// An hour of rejected requests, each from a different address.
		for i := range 3600 {
			for j := range 150 {
				knock(fmt.Sprintf("10.%d.%d.%d", i/250, i%250, j), 1)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(2 * time.Second)
		n, count = lines()
		require.Equal(t, 1000+3600*150, count, "all were counted")
		require.Less(t, n, 2*3600+maxTokens+10)

		// A line that counts different denials says so.
		for _, key := range []string{"a", "b", "c"} {
			s.Note(auth.Principal{Name: "ann"}, "key", key, "read", refusal)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		require.Equal(t, "among other requests: no rule allows it", p.seen[len(p.seen)-1].Lines[0].Detail)

		// A failure to check a request is not recorded, and the last batch is written at shutdown.
		s.Note(auth.Principal{Name: "a"}, "key", "x", "read", errs.New(errs.Unavailable, "the node is starting"))
		s.Note(auth.Principal{Name: "root", Door: "http"}, "auth", "users", "read", nil)
		stop()
		<-done
		last := p.seen[len(p.seen)-1].Lines
		require.Len(t, last, 1)
		require.Equal(t, table.RequestLine{Actor: "http:root", Kind: "auth", Name: "users", Action: "read", Count: 1}, last[0])
	})
}

func (p *proposer) Propose(_ context.Context, cmd command.Command) (replica.Result, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return replica.Result{}, p.err
	}
	seen, err := record.Decode[table.RequestBatch](cmd.Payload)
	p.seen = append(p.seen, seen)
	return replica.Result{}, err
}

func TestSay(t *testing.T) {
	for want, l := range map[string]api.Line{
		"alice deleted key app/db over etcd from 10.0.0.7":                                     {Who: "alice", Action: "delete", Kind: "key", Name: "app/db", Door: "etcd", From: "10.0.0.7"},
		"the expiry of lease 7 deleted key app/lock":                                           {Who: "lease-expired:7", Action: "delete", Kind: "key", Name: "app/lock"},
		"NekoQ itself (n1) disabled system audit":                                              {Who: "n1", Door: "internal", Action: "disable", Kind: "system", Name: "audit"},
		"anonymous was not allowed to read key app/* (no rule) over http from ::1, 1204 times": {Who: "anonymous", Action: "read", Kind: "key", Name: "app/*", Detail: "no rule", Door: "http", From: "::1", Refused: "forbidden", Count: 1204},
		"bob rolled back config eu/shop/prices over http from ::1":                             {Who: "bob", Action: "rollback", Kind: "config", Name: "eu/shop/prices", Door: "http", From: "::1"},
	} {
		require.Equal(t, want, l.Say())
	}
}
