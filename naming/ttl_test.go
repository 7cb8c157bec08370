package naming

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/clock"
	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

var (
	ttlCheck = api.Check{Name: "ttl", Type: "ttl", Interval: duration(10_000), RemoveAfter: duration(60_000)}
	ttlKey   = checkKey{area: rootArea, service: "web", id: "x", check: "ttl"}
)

// onePeer connects to the timers of node "b". Without timers, that node does not respond.
type onePeer struct {
	Peers
	timers *ttlTimers
}

func (onePeer) Others() []string { return []string{"b"} }

func (onePeer) Silence(string) time.Duration { return 0 }

func (p onePeer) Call(ctx context.Context, _ string, _ wire.Method, req []byte) ([]byte, error) {
	if p.timers == nil {
		return nil, errors.New("unreachable")
	}
	return p.timers.serveReportAges(ctx, req, nil)
}

// startTimers runs the timers of a node that is the home of an instance with ttlCheck.
func startTimers(t *testing.T, peers Peers) *ttlTimers {
	x := &ttlTimers{
		node:       "a",
		catalog:    newTestCatalog(t),
		peers:      peers,
		wasRemoved: func(string) bool { return false },
		clock:      clock.System(),
		started:    time.Now(),
		byCheck:    map[checkKey]*ttlTimer{},
	}
	addEphemeral(x.catalog.registry, ttlKey.id, ttlCheck)

	var running sync.WaitGroup
	running.Go(func() { x.run(t.Context()) })
	t.Cleanup(running.Wait)
	return x
}

// statusAfter sleeps, and returns the status of ttlCheck or "removed".
func statusAfter(x *ttlTimers, d time.Duration) string {
	time.Sleep(d)
	in, exists := x.catalog.findInstance(ttlKey.area, ttlKey.service, ttlKey.id)
	if !exists {
		return "removed"
	}
	return in.Results[0].Status
}

func TestACheckWithoutReportsExpiresAndRemovesItsInstance(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		x := startTimers(t, nil)
		for range 2 {
			x.renew(ttlKey, &ttlCheck, time.Now())
			require.Equal(t, api.Passing, statusAfter(x, 9*time.Second))
		}

		require.Equal(t, api.Critical, statusAfter(x, 2*time.Second))
		require.Equal(t, api.Critical, statusAfter(x, 58*time.Second))
		require.Equal(t, "removed", statusAfter(x, 2*time.Second))
	})
}

func TestAReportAtAnotherNodeRenewsACheck(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		other := &ttlTimers{clock: clock.System(), byCheck: map[checkKey]*ttlTimer{}}
		x := startTimers(t, onePeer{timers: other})
		x.renew(ttlKey, &ttlCheck, time.Now())

		time.Sleep(5 * time.Second)
		other.renew(ttlKey, &ttlCheck, time.Now())
		require.Equal(t, api.Passing, statusAfter(x, 9*time.Second))
		require.Equal(t, api.Critical, statusAfter(x, 2*time.Second))
	})
}

func TestASilentPeerGivesACheckOneMoreTTL(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		x := startTimers(t, onePeer{})
		x.track(ttlKey, time.Now())

		require.Equal(t, api.Passing, statusAfter(x, 19*time.Second))
		require.Equal(t, api.Critical, statusAfter(x, 2*time.Second))
	})
}
