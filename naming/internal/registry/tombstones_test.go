package registry

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
)

// churn is a node on which an instance comes and goes every second.
type churn struct {
	*Registry
	now   time.Duration
	peers ClusterView
	// name returns the service and the ID of the nth instance.
	name func(n int) (service, id string)
}

const testTombstoneBytes = 16 << 10

func newChurn(name func(n int) (service, id string)) *churn {
	c := &churn{peers: alone, name: name}
	c.Registry = at(0, &c.now)
	c.opts.MaxTombstoneBytes = testTombstoneBytes
	return c
}

func changingServices(n int) (service, id string) { return fmt.Sprint("service-", n), "x" }
func changingIDs(n int) (service, id string)      { return "web", fmt.Sprint("pod-", n) }

func (c *churn) run(d time.Duration) {
	for end := c.now + d; c.now < end; c.now += time.Second {
		service, id := c.name(int(c.now / time.Second))
		c.Register("", []Registration{{Area: "default", Service: service, Spec: &api.InstanceSpec{ID: id}}})
		c.Deregister("default", service, id)
		c.Sweep(c.peers)
	}
}

func (c *churn) remembers(removedAt time.Duration) bool {
	service, id := c.name(int(removedAt / time.Second))
	return c.WasDeregistered("default", service, id)
}

func (c *churn) tombstones() (count int) {
	for _, s := range c.sets {
		if s != nil {
			count += len(s.entries)
		}
	}
	return count
}

func TestTombstonesAreBoundedByBytes(t *testing.T) {
	for _, name := range []func(int) (string, string){changingServices, changingIDs} {
		c := newChurn(name)
		c.run(50 * time.Minute)

		// Each set is visited once a minute, to count and to drop.
		recent := int((tombstoneMargin + 2*time.Minute) / time.Second)
		require.LessOrEqual(t, c.tombstones(), testTombstoneBytes/tombstoneOverhead+recent)
		require.LessOrEqual(t, len(c.names), testTombstoneBytes/serviceOverhead+recent)
		require.False(t, c.remembers(0))
		for age := time.Second; age <= tombstoneMargin; age += time.Second {
			require.True(t, c.remembers(c.now-age), "a removal of %v ago", age)
		}
	}
}

func TestTombstonesWithinTheLimitLastTheirTime(t *testing.T) {
	c := newChurn(changingServices)
	c.opts.MaxTombstoneBytes = 8 << 20
	c.run(59 * time.Minute)
	require.True(t, c.remembers(0))
	require.Greater(t, c.Counts().TombstoneBytes, int64(58*60*serviceOverhead))

	for range 2 * 3600 {
		c.now += time.Second
		c.Sweep(c.peers)
	}
	require.Empty(t, c.names)
	require.Zero(t, c.Counts().TombstoneBytes)
}

func TestTombstonesWaitForAnAbsentPeer(t *testing.T) {
	c := newChurn(changingServices)
	c.run(10 * time.Minute)
	left := c.now
	for range 30 * 60 {
		c.peers.SinceAgreement = c.now - left
		c.run(time.Second)
	}
	for removedAt := left; removedAt < c.now; removedAt += time.Second {
		require.True(t, c.remembers(removedAt))
	}

	c.peers.SinceAgreement = 0
	c.run(2 * time.Minute)
	require.Less(t, c.tombstones(), 5*60)
}

func TestAProtectedServiceOutlastsTheLimit(t *testing.T) {
	c := newChurn(changingServices)
	c.peers.IsProtected = func(_, lower string) bool { return lower == "service-0" }
	c.run(10 * time.Minute)

	require.NotNil(t, c.Find("service-0"))
	require.Nil(t, c.Find("service-1"))
}

func TestASetReleasesTheSpaceOfItsTombstones(t *testing.T) {
	c := newChurn(changingIDs)
	c.opts.MaxTombstoneBytes = 0
	c.run(50 * time.Minute)
	c.opts.MaxTombstoneBytes = 1
	c.run(2 * time.Minute)

	require.Less(t, cap(c.Find("web").sets[0].entries), 1000)
}
