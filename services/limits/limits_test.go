package limits

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
)

// still is a limiter whose clock the test moves.
func still(t *testing.T, rules ...string) (*Limiter, *time.Duration) {
	cfg := Config{Rules: rules}
	require.Empty(t, cfg.Validate())
	l, now := New(cfg), time.Duration(0)
	l.now = func() time.Duration { return now }
	return l, &now
}

func user(name, addr, door string) auth.Principal {
	return auth.Principal{Name: name, Addr: addr, Door: door}
}

// taken makes n requests at once and returns how many start without a pause.
func taken(c *Caller, n int) (atOnce int) {
	for range n {
		if pause, ok := c.Take(); ok && pause == 0 {
			atOnce++
		}
	}
	return atOnce
}

func TestRequestsArePacedToTheRate(t *testing.T) {
	l, now := still(t, "100/s burst 10")
	c := l.Of(user("alice", "10.0.0.1:5", "native"))
	require.Equal(t, 10, taken(c, 10))

	// Requests beyond the burst start 10 ms apart, and those that would wait too long are rejected.
	for i := range 50 {
		pause, ok := c.Take()
		require.True(t, ok)
		require.Equal(t, time.Duration(i+1)*10*time.Millisecond, pause)
	}
	pause, ok := c.Take()
	require.False(t, ok)
	require.Equal(t, MaxPause, pause)

	// After a rest the burst is there again, and no more.
	*now += time.Hour
	require.Equal(t, 10, taken(c, 20))

	// A request that is rejected at once gets a retry delay, and is not counted.
	bob := user("bob", "", "http")
	for range 10 {
		require.Zero(t, l.Early(&bob))
	}
	require.Equal(t, 10*time.Millisecond, l.Early(&bob))
	require.Equal(t, 10*time.Millisecond, l.Early(&bob))
	*now += 10 * time.Millisecond
	require.Zero(t, l.Early(&bob))
}

func TestBucketsArePerUserOrAddress(t *testing.T) {
	l, _ := still(t, "any/s for root", "0/s from 10.9.0.0/16", "5/s for ci,team-* via http,native", "2/s from 10.0.0.0/8,fd00::/8", "3/s via http")
	for _, c := range []struct {
		who  auth.Principal
		want int // of the 10 requests
	}{
		{user("root", "10.9.1.1:1", "http"), 10},
		{user("mallory", "10.9.1.1:1", "http"), 0},
		{user("ci", "10.0.0.1:1", "http"), 5},
		{user("ci", "10.0.0.2:1", "native"), 0},  // the same user on another listener
		{user("team-b", "1.1.1.1:1", "http"), 5}, // another one
		{user("ci", "1.1.1.1:1", "etcd"), 10},    // no rule
		{user(auth.Anonymous, "10.0.0.1:7", "http"), 2},
		{user(auth.Anonymous, "10.0.0.1:8", "etcd"), 0}, // the same address
		{user(auth.Anonymous, "[::ffff:10.0.0.2]:8", "etcd"), 2},
		{user(auth.Anonymous, "[fd00::1]:8", "etcd"), 2},
		{user(auth.Anonymous, "[fd00::2]:8", "etcd"), 0}, // the same network
		{user(auth.Anonymous, "1.1.1.1:8", "http"), 3},
		{user(auth.Anonymous, "pipe", "native"), 10},
	} {
		require.Equal(t, c.want, taken(l.Of(c.who), 10), "%+v", c.who)
	}

	// New rules count for connections that are open.
	c := l.Of(user("ci", "1.1.1.1:1", "etcd"))
	require.Equal(t, 3, taken(c, 3))
	l.SetConfig(Config{Rules: []string{"0/s"}})
	require.Zero(t, taken(c, 3))
	l.SetConfig(Config{})
	require.Equal(t, 3, taken(c, 3))
	require.Equal(t, 3, taken((*Limiter)(nil).Of(auth.Principal{}), 3))
}

func TestIdleBucketsAreEvicted(t *testing.T) {
	l, now := still(t, "5/s")
	for i := range 3 * sweepThreshold {
		*now += 100 * time.Millisecond
		taken(l.Of(user(fmt.Sprint(i), "", "http")), 1)
	}
	require.Less(t, len(l.state.Load().buckets), 2*sweepThreshold)
}

func TestRuleValidation(t *testing.T) {
	for text, want := range map[string]string{
		"": "a rate", "100": "a leading rate", "-1/s": "a leading rate", "x/s": "a leading rate", "5/s for": "a value after for", "5/s burst 0": "a burst",
		"5/s from here": "networks", "5/s via nats": "one or more of the listeners", "5/s until noon": "burst, for, from or via",
	} {
		bad := Config{Rules: []string{text}}.Validate()
		require.Len(t, bad, 1, text)
		require.ErrorContains(t, bad[0], want)
	}
}

func BenchmarkTake(b *testing.B) {
	l := New(Config{Rules: []string{"10000000/s"}})
	p := user("alice", "10.0.0.1:5", "http")
	b.Run("known", func(b *testing.B) {
		c := l.Of(p)
		b.ReportAllocs()
		for b.Loop() {
			c.Take()
		}
	})
	b.Run("lookup per request", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			l.Early(&p)
		}
	})
}

func TestBucketsAreBounded(t *testing.T) {
	l, _ := still(t, "100/s burst 10")
	for i := range maxBuckets + 100 {
		require.Equal(t, 1, taken(l.Of(user(fmt.Sprint("user", i), "10.0.0.1:5", "native")), 1))
	}
	require.Len(t, l.state.Load().buckets, maxBuckets)
}
