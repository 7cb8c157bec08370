package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

// A membership change that races with Shutdown must not start a goroutine that Shutdown does not wait for.
func TestNoChangeBeginsWhileTheNodeStops(t *testing.T) {
	n := &Node{stopping: make(chan struct{}), failed: make(chan struct{})}
	n.raft.Store(new(raft.Raft))
	n.configChanges.stop()
	err := n.changeConfiguration(t.Context(), func(*raft.Raft, time.Duration) raft.Future {
		t.Error("it was begun")
		return nil
	})
	require.Equal(t, errs.ShuttingDown, errs.CodeOf(err))
	_, settled := n.configChanges.settled()
	require.True(t, settled)
}
