package scheduling

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/share"
)

func startAll(o *outbox) (ids []uint64) {
	for id, ok := o.start(); ok; id, ok = o.start() {
		ids = append(ids, id)
	}
	return ids
}

func TestOutboxServesAnotherAreaWhileOneHangs(t *testing.T) {
	var inFlight share.Counter
	o := newOutbox(3, &inFlight)
	for id := range uint64(6) {
		o.add(id, "shop")
	}
	require.Equal(t, []uint64{0, 1, 2}, startAll(o))

	o.add(10, "pay")
	o.add(11, "pay")
	require.Equal(t, []uint64{10}, startAll(o))
	o.finish(10)
	require.Equal(t, []uint64{11}, startAll(o))
	o.finish(11)

	o.requeueIdle(map[uint64]bool{0: true, 2: true})
	require.Equal(t, []uint64{3}, startAll(o), "an item that has had its turn goes to the end")

	o.close()
	require.Zero(t, inFlight.Used())
}
