package configs

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/memory"
)

func TestBudgetsFollowTheMemoryLimit(t *testing.T) {
	load := func(mib int64, set ...string) *Loaded {
		l, err := Load(Source{Memory: memory.Limit{Bytes: mib << 20}, Set: set})
		require.NoError(t, err)
		return l
	}
	require.Equal(t, load(0).Config, load(2048).Config)
	load(1) // the smallest budgets are valid

	small := load(512)
	require.EqualValues(t, 32<<20, small.Doors.MemoryBytes)
	require.EqualValues(t, 32<<20, small.Warehouse.MaxAnswerBytes)
	require.EqualValues(t, 24<<20, small.State.MaxLagBytes)
	require.Equal(t, "default for 512 MiB of memory", small.Origin("state.max_lag_bytes"))
	for _, setting := range small.List() {
		require.NotEqual(t, FromFlag, setting.Origin, setting.Key)
	}

	set := load(512, "warehouse.max_answer_bytes=134217728", "native.max_frame_bytes=33554432", "state.flush_bytes=33554432")
	require.EqualValues(t, 128<<20, set.Warehouse.MaxAnswerBytes, "an explicit setting stays")
	require.EqualValues(t, 64<<20, set.Doors.MemoryBytes, "the largest request still fits")
	require.EqualValues(t, 32<<20, set.State.MaxLagBytes)

	mapped, err := Load(Source{Memory: memory.Limit{Bytes: 4 << 30, MapBytes: 3 << 29}})
	require.NoError(t, err)
	require.EqualValues(t, 1<<30, mapped.State.MmapBytes)
}

func TestOneSettingAllowsLargeMessages(t *testing.T) {
	const largest = "mq.max_message_bytes=17825792"
	l, err := Load(Source{Memory: memory.Limit{Bytes: 512 << 20}, Set: []string{largest}})
	require.NoError(t, err)
	require.EqualValues(t, 17<<20, l.MQ.MaxPublishBytes)
	require.EqualValues(t, 32<<20, l.Native.Limits.MaxFrameBytes)
	require.EqualValues(t, 64<<20, l.Doors.MemoryBytes)

	l, err = Load(Source{Set: []string{largest, "mode=cluster", "node.id=n1", "cluster.heartbeat_timeout=1s"}})
	require.NoError(t, err)
	raft := l.Cluster.Raft
	require.Equal(t, []time.Duration{2 * time.Second, time.Second, time.Second}, []time.Duration{raft.ElectionTimeout, raft.HeartbeatTimeout, raft.LeaderLease})

	for setting, problem := range map[string]string{
		"mq.max_message_bytes=17825793":   "1 KiB to 17 MiB",
		"mq.max_publish_bytes=8388608":    "max_message_bytes to 17 MiB",
		"native.max_frame_bytes=16777216": "32 MiB or more",
		"doors.memory_bytes=33554432":     "half of doors.memory_bytes",
	} {
		_, err := Load(Source{Set: []string{largest, setting}})
		require.ErrorContains(t, err, problem)
	}
}
