package replicas

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
)

func TestSurveysAreSkippedOnlyWhileNothingChanges(t *testing.T) {
	newLayout := func() *layout {
		return &layout{metaIndex: 7, metaLeader: "a", members: []api.Member{{ID: "a", Role: "voter"}}}
	}
	start := time.Unix(1000, 0)
	now := start.Add(minUnused)

	var unused *unusedCluster
	unused = unused.confirmed(newLayout(), start)
	require.False(t, unused.allowsSkip(newLayout(), now), "a server may be about to create a stream")

	unused = unused.confirmed(newLayout(), now)
	require.True(t, unused.allowsSkip(newLayout(), now.Add(maxSkip-time.Second)))
	require.False(t, unused.allowsSkip(newLayout(), now.Add(maxSkip)))
	require.False(t, unused.allowsSkip(nil, now), "JetStream has no leader")

	for name, change := range map[string]func(*layout){
		"a stream is assigned": func(l *layout) { l.metaIndex++ },
		"another leader":       func(l *layout) { l.metaLeader = "b" },
		"a member leaves":      func(l *layout) { l.members[0].Role = "leaving" },
		"an event log":         func(l *layout) { l.eventLogs++ },
	} {
		changed := newLayout()
		change(changed)
		require.False(t, unused.allowsSkip(changed, now), name)
		require.False(t, unused.confirmed(changed, now).allowsSkip(changed, now), name)
	}
}
