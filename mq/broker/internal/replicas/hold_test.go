package replicas

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"
)

func TestHoldsCoverTheirSubjectsUntilTheyEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Holds
		h.apply(hold{ID: "a", Subjects: []string{"orders.>"}})
		h.apply(hold{ID: "b", Subjects: []string{"*.scan"}})
		require.True(t, h.Covers([]byte("orders.new")))
		require.False(t, h.Covers([]byte("orders")))

		h.apply(hold{ID: "a"})
		require.False(t, h.Covers([]byte("orders.new")))

		// The holder of the other one has died.
		start := time.Now()
		h.Wait(nil, []byte("parcel.scan"))
		require.InDelta(t, maxHold, time.Since(start), float64(holdPoll))
		require.False(t, h.Covers([]byte(">")))
	})
}

func TestARejectionEndsOnlyTheHoldOfItsRequest(t *testing.T) {
	var h Holds
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	h.updates.Store(&clientUpdate{stream: "orders", body: `{"num_replicas":3}`, cancel: cancel}, nil)

	h.Rejected("scans", `{"num_replicas":3}`)
	h.Rejected("orders", `{"num_replicas":9}`)
	require.NoError(t, ctx.Err())

	h.Rejected("orders", "NATS/1.0\r\nNats-Request-Info: {}\r\n\r\n"+`{"num_replicas":3}`)
	require.Error(t, ctx.Err())
}

func TestAHoldCoversAllThatReachesItsStream(t *testing.T) {
	s := &survey{copies: map[string][]streamCopy{}}
	add := func(c server.StreamConfig) {
		s.copies[c.Name] = []streamCopy{{"n1", &server.StreamDetail{Config: &c}}}
	}
	target := &server.StreamConfig{Subjects: []string{"audit.>"}}

	add(server.StreamConfig{Name: "unrelated", Subjects: []string{"scans"}})
	require.Equal(t, []string{"audit.>"}, s.inputsOf(target))

	add(server.StreamConfig{Name: "orders", Subjects: []string{"orders"}, RePublish: &server.RePublish{Destination: "audit.orders"}})
	require.Equal(t, []string{"audit.>", "orders"}, s.inputsOf(target))

	add(server.StreamConfig{Name: "copy", Mirror: &server.StreamSource{Name: "unrelated"}, RePublish: &server.RePublish{Destination: "audit.scans"}})
	require.Equal(t, []string{">"}, s.inputsOf(target))
}
