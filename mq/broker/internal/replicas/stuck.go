package replicas

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
)

// StuckAfter is how long a server may take to report on its own streams. It locks each of them for that.
const StuckAfter = 10 * time.Second

var errStuck = errs.New(errs.Unavailable, "a stream on this node is stuck; if that lasts, restart the node")

// responds runs a call that locks a stream, or all for "". It gives up after a timeout, and then at once until
// that call has returned.
func (m *Monitor) responds(stream string, timeout time.Duration, call func()) bool {
	if _, isPending := m.pending.LoadOrStore(stream, nil); isPending {
		return false
	}
	done := make(chan struct{})
	go func() {
		call()
		m.pending.Delete(stream)
		close(done)
	}()

	select {
	case <-done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// withoutSurvey finds the stuck streams. The replicas of the others are unknown, so they tolerate no failure.
func (m *Monitor) withoutSurvey(ctx context.Context) (streams []api.Stream, _ error) {
	srv := m.Server()
	inventory, err := m.readInventory(ctx, replica.Stale)
	if err != nil || srv == nil {
		return nil, errStuck
	}
	names := slices.AppendSeq(natsserver.StoredStreams(filepath.Dir(srv.StoreDir())), maps.Keys(inventory))
	slices.Sort(names)

	for _, name := range slices.Compact(names) {
		s := api.Stream{Name: name, State: api.StreamHealthy, Replicas: []string{}, Current: []string{}}
		if inventory[name].Lost != 0 {
			s.State = api.StreamLost
		} else if !m.responds(name, requestTimeout, func() { srv.Healthz(&server.HealthzOptions{Account: server.DEFAULT_GLOBAL_ACCOUNT, Stream: name}) }) {
			s.State = api.StreamNoLeader
		}
		streams = append(streams, s)
	}
	return streams, nil
}
