package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/lease/leasetable"
)

// pass advances both clocks.
func (b *broker) pass(ms uint64) {
	b.Now += ms
	for ; ms > 0; ms -= min(ms, leasetable.MaxStep) {
		view := b.View()
		step, _ := leasetable.Clock(view)
		view.Release()
		b.Apply(leasetable.KindStep, leasetable.EncodeStep(step, min(ms, leasetable.MaxStep)))
	}
}

func (b *broker) count(group string) Count {
	view := b.View()
	defer view.Release()
	g, _ := ReadTopology(view).GetGroup("q", group)
	return ReadCount(view, g.Number)
}

// A message is redelivered on time even while the lease clock is a step behind, and waiting consumers
// know when to check.
func TestRedeliveryIsOnTime(t *testing.T) {
	const delay, step = 3000, 200
	for name, settle := range map[string]*Settle{
		"retry with a delay": {Action: Retry, Delay: delay}, "retry by back_off": {Action: Retry, Delay: ByQueue}, "no acknowledgement": {Action: Ack},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, TopicSpec{}, QueueSpec{BackOff: []uint64{delay}}, 1)
			b.Upgrade()
			b.send(KindPublish, 1, 1, 0)
			receipts := b.take("0")
			if settle.Action == Retry {
				settle.Receipts = receipts
				b.do(KindSettle, settle)
			}

			b.pass(delay - step)
			b.Now += step - 1
			require.Empty(t, b.take("0"))

			view := b.View()
			ready, until := Deliverable(view, receipts[0].Group, b.Now)
			view.Release()
			require.False(t, ready)
			require.Less(t, until, uint64(50))

			b.Now += until
			require.Len(t, b.take("0"), 1)
		})
	}
}

// A consumer keeps its message if the wall clock jumps or there was no leader.
func TestWallClockAloneEndsNoHold(t *testing.T) {
	b := newBroker(t, TopicSpec{}, QueueSpec{HeldFor: 3000}, 1)
	b.Upgrade()
	b.send(KindPublish, 1, 1, 0)
	b.take("0")

	b.Now += 3600_000
	b.pass(2000)
	require.Empty(t, b.take("0"))
	b.pass(1000)
	require.Len(t, b.take("0"), 1)
}
