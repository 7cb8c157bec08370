package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
)

// backUp returns the command that restores one list of the queue "q" as it is now.
func (b transferBroker) backUp(list string) *queuetable.Restore {
	view := b.View()
	defer view.Release()

	group, _ := topology.Read(view).GetGroup("q", topology.DefaultGroup)
	p := &queuetable.Restore{Queue: "q", List: list, Source: view.Revision(), Created: group.Created}
	require.NoError(b.t, queuetable.ScanPast(view, group.Number, list, func(m queuetable.PastMessage) bool {
		p.Messages = append(p.Messages, m)
		return true
	}))
	return new(stored.Intact(record.Decode[queuetable.Restore](record.Encode(p)))) // a copy that outlives the view
}

func (b transferBroker) expectRestore(p *queuetable.Restore, want ...string) {
	b.t.Helper()
	result, _ := b.do(queuetable.KindRestore, p)

	var got []string
	for _, outcome := range result {
		got = append(got, queuetable.RestoreOutcomes[outcome])
	}
	require.Equal(b.t, want, got)
}

// replaceQueue deletes the queue "q", and creates an empty one.
func (b transferBroker) replaceQueue(spec topology.QueueSpec) {
	b.do(topology.KindDeleteQueue, &topology.Named{Name: "q"})
	b.drain()
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Spec: spec})
}

func (b transferBroker) settleFirst(messages uint64, action queuetable.Action) {
	b.do(queuetable.KindSettle, &queuetable.Settle{Action: action, Receipts: b.hold("q", messages)})
}

func TestRestoreLeavesAGroupThatHasLostNothing(t *testing.T) {
	b := newTransferBroker(t)
	b.transfer(plainBodies("", "q", "a", "b", "c"))
	backup := b.backUp(queuetable.ListQueued)
	b.settleFirst(1, queuetable.Ack)
	b.settleFirst(1, queuetable.Reject)

	b.expectRestore(backup, "consumed", "present", "present")
	b.expect("q", "c")
}

func TestRestoreContinuesWhereTheQueueWasFull(t *testing.T) {
	b := newTransferBroker(t)
	b.transfer(plainBodies("", "q", "a", "b", "c"))
	backup := b.backUp(queuetable.ListQueued)
	b.replaceQueue(topology.QueueSpec{MaxMessages: 2})

	b.expectRestore(backup, "restored", "restored", "missing")
	b.settleFirst(1, queuetable.Ack)
	b.expectRestore(backup, "consumed", "present", "restored")
	b.expect("q", "b", "c")

	backup.Source++ // the progress does not hold for another backup
	b.expectRestore(backup, "missing", "present", "present")
}

func TestRestoreKeepsTheLimitOfDeadLetters(t *testing.T) {
	b := newTransferBroker(t)
	b.transfer(plainBodies("", "q", "a", "b"))
	b.settleFirst(2, queuetable.Reject)
	backup := b.backUp(queuetable.ListDead)
	b.replaceQueue(topology.QueueSpec{MaxMessages: 1, DropOldest: true})

	b.expectRestore(backup, "restored", "missing")
	_, reasons := b.contents("q")
	require.Equal(t, []string{"rejected"}, reasons)
}

func TestRestoreOfADelayedMessage(t *testing.T) {
	b := newTransferBroker(t)
	b.send(queuetable.KindPublish, 1, 1, 60_000 /* after */)
	backup := b.backUp(queuetable.ListDelayed)
	b.expectRestore(backup, "present")

	gone := b.backUp(queuetable.ListDelayed)
	gone.Messages[0].ID.Place++
	b.expectRestore(gone, "cancelled")

	b.replaceQueue(topology.QueueSpec{})
	b.expectRestore(backup, "restored")
	b.expect("q")
	b.wait(60_000)
	b.expect("q", "x")
}

func TestRestoreRejectsMessagesOfAnotherCluster(t *testing.T) {
	b := newTransferBroker(t)
	b.send(queuetable.KindPublish, 1, 1, 0 /* after */)
	b.send(queuetable.KindPublish, 1, 1, 60_000 /* after */)

	for _, c := range []struct {
		list   string
		change func(*queuetable.PastMessage)
	}{
		{queuetable.ListQueued, func(m *queuetable.PastMessage) { m.ID.Revision += 1000 }},
		{queuetable.ListQueued, func(m *queuetable.PastMessage) { m.Sent++ }},
		{queuetable.ListDelayed, func(m *queuetable.PastMessage) { m.Sent++ }},
		{queuetable.ListDelayed, func(m *queuetable.PastMessage) { m.Message = body(2) }},
	} {
		backup := b.backUp(c.list)
		c.change(&backup.Messages[0])
		b.rejects(queuetable.KindRestore, backup, "from another cluster")
	}
}
