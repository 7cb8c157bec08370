package mesh

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/internal/registry"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/wire"
)

// digestPeer has a complete table, but fails every copy.
type digestPeer struct {
	Peers
	digest registry.Digest
}

func (p *digestPeer) Call(context.Context, string, wire.Method, []byte) ([]byte, error) {
	return digestResponse{state: stateComplete, digest: p.digest}.append(nil), nil
}

func (*digestPeer) Others() []string { return []string{"b"} }

func (*digestPeer) StreamBulk(context.Context, string, wire.Method, []byte) (*wire.Stream, error) {
	return nil, io.ErrUnexpectedEOF
}

func newLink(peer Peers) (l *link, advance func(time.Duration)) {
	clock := fakeclock.New(time.Time{})
	reg := registry.New(registry.Options{Node: "a", Run: 1, Now: clock.Now, ChangeLogSize: 16, HistorySize: 16})
	m := New(Options{Registry: reg, Peers: peer, Clock: clock, Logger: slog.New(slog.DiscardHandler), TombstoneRetention: time.Minute})
	return &link{m: m, peer: "b"}, clock.Advance
}

func TestIdleClusterIsNotIsolated(t *testing.T) {
	l, advance := newLink(&digestPeer{})
	l.m.markComplete("test")
	for range 60 {
		advance(digestInterval)
		l.compareDigests(t.Context())
		l.m.updateState([]string{"b"}, nil)
	}
	require.EqualValues(t, stateComplete, l.m.advertisedState())

	advance(2 * time.Minute)
	l.m.updateState([]string{"b"}, nil)
	require.EqualValues(t, stateOutdated, l.m.advertisedState())
}

func TestAgreementNeedsEachBucketToBeEqualAtSomeTime(t *testing.T) {
	peer := &digestPeer{}
	l, advance := newLink(peer)
	l.m.markComplete("test")
	roundWithDifferenceIn := func(bucket int) {
		peer.digest = registry.Digest{}
		peer.digest[bucket] = 1
		advance(digestInterval)
		l.compareDigests(t.Context())
		l.m.running.Wait()
	}

	advance(time.Minute)
	require.Equal(t, time.Minute, l.m.sinceAgreement(), "a peer without a link")
	l.m.links["b"] = l

	for bucket := range 10 {
		roundWithDifferenceIn(bucket)
	}
	require.Equal(t, digestInterval, l.m.sinceAgreement(), "changes in flight")

	for range 10 {
		roundWithDifferenceIn(0)
	}
	require.Equal(t, 10*digestInterval, l.m.sinceAgreement(), "a lost change")

	advance(time.Hour)
	require.Greater(t, l.m.sinceAgreement(), time.Hour, "an absent peer")
}
