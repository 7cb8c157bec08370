package mq

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

// The leader's loop runs out of work even if a queue was deleted during the last delivery of one of its messages.
func TestLeaderLoopBecomesIdle(t *testing.T) {
	reg := state.NewRegistry()
	leasetable.Register(reg)
	Register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()

	start := time.Unix(1_800_000_000, 0)
	index := uint64(0)
	apply := func(kind command.Kind, payload []byte) {
		t.Helper()
		index++
		results, err := m.ApplyEntry(index, 1, command.AppendBatch(nil, []command.Command{{Kind: kind, Time: start.UnixNano(), Payload: payload}}))
		require.NoError(t, err)
		require.NoError(t, results[0].Err)
	}
	apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "orders"}))
	for _, name := range []string{"deleted", "kept"} {
		apply(topology.KindSetQueue, record.Encode(&topology.SetQueue{Name: name, Spec: topology.QueueSpec{MaxDeliveries: 1, HeldFor: 1}}))
		apply(topology.KindBind, record.Encode(&topology.Binding{Topic: "orders", Queue: name}))
	}
	publish := queuetable.Publish{Topic: "orders", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "a"})}}
	apply(queuetable.KindPublish, publish.Encode())
	for _, name := range []string{"deleted", "kept"} {
		apply(queuetable.KindTake, record.Encode(&queuetable.Take{Queue: name, Workers: []queuetable.Worker{{MaxMessages: 1, MaxBytes: 1}}}))
	}
	apply(topology.KindDeleteQueue, record.Encode(&topology.Named{Name: "deleted"}))
	// The lease clock goes on until all holds are over, and stands still then.
	anyHeld := func() bool {
		view := m.View()
		defer view.Release()
		return queuetable.AnyHeld(view)
	}
	require.True(t, anyHeld())
	for step := range uint64(3) {
		apply(leasetable.KindStep, leasetable.EncodeStep(step, leasetable.MaxStep))
	}
	require.False(t, anyHeld())

	for range 20 {
		view := m.View()
		kind, payload := nextLeaderCommand(view, uint64(start.UnixMilli()), 0 /* availableSince */)
		view.Release()
		if payload == nil {
			view := m.View()
			defer view.Release()
			group, ok := topology.Read(view).GetGroup("kept", topology.DefaultGroup)
			require.True(t, ok)
			require.EqualValues(t, 1, queuetable.ReadCount(view, group.Number).Dead)
			return
		}
		apply(kind, record.Encode(payload))
	}
	t.Fatal("the leader still has something to do after 20 commands")
}

func TestTimerLoopReleasesADelayedMessageOnTime(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startNode(t)
		loop := &timerLoop{node: n.node, cfg: liveConfig(DefaultConfig())}
		ctx, stepDown := context.WithCancel(t.Context())
		defer stepDown()

		_, changed := loop.leads()
		go loop.lead(ctx, 1)
		<-changed
		isLeader, changed := loop.leads()
		require.True(t, isLeader)

		n.publish(1, 3*time.Second)
		time.Sleep(2900 * time.Millisecond)
		require.Zero(t, n.queued("work"))
		time.Sleep(200 * time.Millisecond)
		require.Equal(t, 1, n.queued("work"))

		stepDown()
		<-changed
		isLeader, _ = loop.leads()
		require.False(t, isLeader)
	})
}
