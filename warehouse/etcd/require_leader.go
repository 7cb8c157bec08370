package etcd

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/grpcserver"
	"nekoq/services/replica"
)

// A stream that requires a leader ends after three seconds without one.
const (
	leaderCheckInterval = time.Second
	maxLeaderlessChecks = 3
)

// requireLeader implements etcd's require-leader metadata. If the request has it and this node follows no
// leader, it returns an error. A stream passes cancel, which is called if the node later follows none
// for maxLeaderlessChecks checks in a row.
func (s *Door) requireLeader(ctx context.Context, cancel context.CancelCauseFunc) error {
	if v, _ := grpcserver.Header(ctx, rpctypes.MetadataRequireLeaderKey); v != rpctypes.MetadataHasLeader {
		return nil
	}
	if !followsLeader(ctx, s.deps.Replica) {
		return rpctypes.ErrGRPCNoLeader
	}
	if cancel != nil {
		s.strictStreams.add(ctx, cancel)
	}
	return nil
}

// strictStreams holds the streams that require a leader, so that one loop serves them all. The zero value is empty.
type strictStreams struct {
	mu     sync.Mutex
	open   map[*context.CancelCauseFunc]struct{}
	missed int // checks in a row that found no leader
}

// add holds a stream until ctx ends. The node follows a leader at this moment.
func (set *strictStreams) add(ctx context.Context, cancel context.CancelCauseFunc) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.open == nil {
		set.open = map[*context.CancelCauseFunc]struct{}{}
	}
	set.open[&cancel] = struct{}{}
	set.missed = 0

	context.AfterFunc(ctx, func() {
		set.mu.Lock()
		defer set.mu.Unlock()
		delete(set.open, &cancel)
	})
}

// noteCheck records the result of one check, and ends the streams if the node has been without a leader for too long.
func (set *strictStreams) noteCheck(hasLeader bool) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if hasLeader {
		set.missed = 0
		return
	}

	set.missed++
	if set.missed >= maxLeaderlessChecks {
		for cancel := range set.open {
			(*cancel)(rpctypes.ErrGRPCNoLeader)
		}
	}
}

// run checks whether r follows a leader, until ctx ends.
func (set *strictStreams) run(ctx context.Context, c clock.Clock, r replica.Replica) {
	leader.Every(ctx, c, leaderCheckInterval, func() { set.noteCheck(followsLeader(ctx, r)) })
}
