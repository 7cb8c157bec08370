package table

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// retainOp returns a publish that needs no connection.
func retainOp(topic string, size int, mode mqtttable.Mode) mqtttable.Op {
	p := mqtttable.Publish{Publication: publication(topic, strings.Repeat("x", size), 0), Mode: mode}
	p.Retain = true
	return mqtttable.Op{Publish: &p}
}

func (s *mqttState) retainedByPrefix() map[string]int64 {
	view := s.machine.View()
	defer view.Release()

	prefixes := map[string]int64{}
	var sum uint64
	require.NoError(s.t, mqtttable.ScanRetainedPrefixes(view, func(prefix string, bytes int64) {
		prefixes[prefix] = bytes
		sum += uint64(bytes)
	}))
	require.Equal(s.t, sum, stored.Intact(mqtttable.ReadRetainedUsage(view)).Bytes)
	return prefixes
}

func TestMQTTCountsWhatWasRetainedBeforeTheUpgrade(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	var ops []mqtttable.Op
	for i := range 2500 {
		ops = append(ops, retainOp(fmt.Sprintf("old/%04d", i), 1, mqtttable.Strict))
	}
	s.batch(ops...)
	require.Empty(t, s.retainedByPrefix())

	// Messages come and go on both sides of the count.
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.RetainedLimit).Payload)
	s.apply(mqtttable.KindMaintain, record.Encode(&mqtttable.Maintain{}))
	s.batch(retainOp("old/0000", 0, mqtttable.Strict), retainOp("old/2499", 0, mqtttable.Strict))
	s.batch(retainOp("/a/b", 1, mqtttable.Strict), retainOp("z", 1, mqtttable.Strict))
	s.maintain()

	require.Equal(t, map[string]int64{"/a/": 260, "old/": 2498 * 264, "z": 257}, s.retainedByPrefix())
	replay.Check(t, register, s.cmds)
}

func TestMQTTRetainedLimit(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.RetainedLimit).Payload)
	s.batch(retainOp("shop/a", 8000, mqtttable.Strict), retainOp("shop/b", 8000, mqtttable.Strict), retainOp("shop/status", 6, mqtttable.Strict))
	s.shares.RetainedBytes = 16_000

	for _, c := range []struct {
		name string
		op   mqtttable.Op
		want mqtttable.Outcome
	}{
		{"a new topic", retainOp("shop/c", 1, mqtttable.Strict), mqtttable.RetainedFull},
		{"a larger message", retainOp("shop/a", 8001, mqtttable.Final), mqtttable.RetainedFull},
		{"one of the same size", retainOp("shop/a", 8000, mqtttable.Strict), mqtttable.OK},
		{"a slightly longer status", retainOp("shop/status", 7, mqtttable.Strict), mqtttable.OK},
		{"a small holder", retainOp("pay/a", 1000, mqtttable.Strict), mqtttable.OK},
		{"the same when it has grown", retainOp("pay/b", 1, mqtttable.Strict), mqtttable.RetainedFull},
		{"more than an eighth beyond", retainOp("mail/a", 1000, mqtttable.Strict), mqtttable.RetainedFull},
		{"a deletion", retainOp("shop/status", 0, mqtttable.Strict), mqtttable.OK},
		{"a will or QoS 0", retainOp("shop/b", 9000, mqtttable.BestEffort), mqtttable.Unretained},
	} {
		require.Equal(t, c.want, s.batch(c.op)[0].Outcome, c.name)
	}

	remove := mqtttable.Remove{What: mqtttable.RemoveRetained, Name: "+/a", Topics: []string{"pay/a", "shop/a", "gone/a"}}
	require.NoError(t, s.apply(mqtttable.KindRemove, record.Encode(&remove)).Err)
	require.Empty(t, s.retainedByPrefix(), "the outdated message of shop/b was discarded")
}

func TestMQTTFreshPrefixesLeaveRoomForExistingOnes(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.RetainedLimit).Payload)
	s.shares.RetainedBytes = 16_000
	s.batch(retainOp("pay/a", 1, mqtttable.Strict))

	for device := 0; s.batch(retainOp(fmt.Sprint("device-", device, "/state"), 1, mqtttable.Strict))[0].Outcome == mqtttable.OK; device++ {
		require.Less(t, device, 100)
	}
	require.Equal(t, mqtttable.OK, s.batch(retainOp("pay/b", 1, mqtttable.Strict))[0].Outcome)
}

func TestMQTTOnlyFewShortSubscriptionsMayUseTheDiskReserve(t *testing.T) {
	view := newMQTTState(t, mqtttable.Limits{}).machine.View()
	defer view.Release()
	classOf := func(count, filterBytes int, s *mqtttable.Subscription) state.SpaceClass {
		var op mqtttable.Op
		for n := range count {
			op.Changes = append(op.Changes, mqtttable.Change{Filter: fmt.Sprintf("%0*d", filterBytes, n), Subscription: s})
		}
		return op.SpaceUse(view).Class
	}

	require.Equal(t, state.ClassEssential, classOf(64, 256, &mqtttable.Subscription{}))
	require.Equal(t, state.ClassMessages, classOf(65, 10, &mqtttable.Subscription{}))
	require.Equal(t, state.ClassMessages, classOf(1, 257, &mqtttable.Subscription{}))
	require.Equal(t, state.ClassEssential, classOf(100, 1000, nil), "they are deletions")
}

func TestMQTTSessionLimitLeavesRoomForSmallUsers(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.LimitShares).Payload)
	s.apply(kindFillSessions, nil)

	connect := func(user string) mqtttable.Outcome {
		op := s.connectOp(user, 0, 1)
		op.Connect.Owner = user
		return s.batch(op)[0].Outcome
	}
	require.Equal(t, mqtttable.Full, connect("small"), "nobody is known to be large")
	s.shares.LargeBySessions = []string{"fleet"}
	require.Equal(t, mqtttable.Full, connect("fleet"))
	require.Equal(t, mqtttable.OK, connect("small"))
}

// kindFillSessions stands for a million connects.
const kindFillSessions = 0x507f

func fillSessions(tx *state.Tx, _ *command.Command) ([]byte, error) {
	tx.Put(mqtttable.Meta, []byte("totals"), record.Encode(&mqtttable.Totals{Sessions: mqtttable.MaxSessions}))
	return nil, nil
}

func mqttShareSamples() []formats.Command {
	shares := mqtttable.Shares{RetainedBytes: 1 << 20, LargeBySessions: []string{"ann"}, LargeByBacklog: []string{"bob"}}
	return []formats.Command{
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.RetainedLimit).Payload},
		{Kind: mqtttable.KindMaintain, Payload: record.Encode(&mqtttable.Maintain{Shares: shares})},
		{Kind: mqtttable.KindBatch, Payload: record.Encode(&mqtttable.Batch{Shares: shares, Ops: []mqtttable.Op{retainOp("shop/a", 1, mqtttable.BestEffort)}})},
		{Kind: mqtttable.KindRemove, Payload: record.Encode(&mqtttable.Remove{What: mqtttable.RemoveRetained, Name: "old/#", Topics: []string{"old/b"}})},
	}
}
