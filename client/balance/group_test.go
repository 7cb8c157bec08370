package balance

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

func instance(port int, change ...func(*client.Instance)) client.Instance {
	in := client.Instance{Status: "passing"}
	in.ID, in.Addresses, in.Port = fmt.Sprint(port), []string{"10.0.0.1"}, port
	for _, f := range change {
		f(&in)
	}
	return in
}

// count sends requests that finish immediately, and returns each port's share.
func count(g *Group, requests int) map[string]float64 {
	parts := map[string]float64{}
	for range requests {
		if t := g.Pick(nil); t != nil {
			parts[t.Address[len("10.0.0.1:"):]] += 1 / float64(requests)
			t.Done(Worked)
		}
	}
	return parts
}

func TestSharesFollowWeights(t *testing.T) {
	g := NewGroup(Options{})
	require.Nil(t, g.Pick(nil))
	weigh := func(w float64) func(*client.Instance) { return func(in *client.Instance) { in.Weight = &w } }
	g.Update([]client.Instance{instance(1), instance(2, weigh(3)), instance(3, weigh(0)), instance(4, func(in *client.Instance) { in.Draining = true })})
	parts := count(g, 40_000)
	require.Len(t, parts, 2)
	require.InDelta(t, 0.25, parts["1"], 0.02)

	// A busy instance gets less than its share.
	for range 100 {
		g.Pick(func(one *Target) bool { return one.Address == "10.0.0.1:2" })
	}
	require.Greater(t, count(g, 10_000)["1"], 0.4)
}

// The local zone is preferred, then other zones, and critical instances come last.
func TestPrefersHealthyInstancesInLocalZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := func(zone, status string) func(*client.Instance) {
			return func(in *client.Instance) { in.Zone, in.Status = zone, status }
		}
		g := NewGroup(Options{Zone: "a"})
		all := []client.Instance{instance(1, in("a", "critical")), instance(2, in("b", "passing")), instance(3, in("a", "warning")), instance(4, in("b", "passing")), instance(5, in("b", "passing"))}
		g.Update(all)
		require.Equal(t, map[string]float64{"3": 1}, rounded(count(g, 100)))

		g.Pick(nil).Done(Refused)
		parts := count(g, 1000)
		require.Len(t, parts, 3)
		require.NotContains(t, parts, "1")

		// It is remembered over a change of the list, and over when its time is.
		g.Update(all[:4])
		require.NotContains(t, count(g, 100), "3")
		time.Sleep(10 * time.Second)
		require.Equal(t, map[string]float64{"3": 1}, rounded(count(g, 100)))
		g.Update(all[:1])
		require.Equal(t, map[string]float64{"1": 1}, rounded(count(g, 100)))
	})
}

func rounded(parts map[string]float64) map[string]float64 {
	for port, part := range parts {
		parts[port] = float64(int(part*1000+0.5)) / 1000
	}
	return parts
}

// Three consecutive failures eject an instance. The time doubles if the first request afterwards fails.
// At most half of a group is ejected.
func TestFailingInstancesAreEjected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup(Options{})
		g.Update([]client.Instance{instance(1), instance(2), instance(3), instance(4)})
		fail := func(port string, o Outcome) {
			target := g.Pick(func(one *Target) bool { return one.Address == "10.0.0.1:"+port })
			target.Done(o)
		}

		for _, o := range []Outcome{Failed, Failed, Worked, Failed, Unknown, Failed} {
			fail("1", o)
		}
		fail("1", Failed)
		require.NotContains(t, count(g, 1000), "1")

		time.Sleep(10 * time.Second)
		fail("1", Failed)
		time.Sleep(19 * time.Second)
		require.NotContains(t, count(g, 1000), "1")
		time.Sleep(time.Second)
		require.Contains(t, count(g, 1000), "1")

		for _, port := range []string{"2", "3", "4"} {
			fail(port, Refused)
		}
		require.Len(t, count(g, 1000), 2, "the others would get too much")
	})
}
