package mesh

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// link replicates from one peer. Only its goroutine uses the fields that are not atomic.
type link struct {
	m    *Mesh
	peer string
	open atomic.Bool // the change stream is open and has delivered a message
	// caughtUp means that the peer had no backlog after its latest message.
	caughtUp atomic.Bool
	broken   atomic.Bool // the stream has failed, and is not merely being reopened

	// peerRun identifies the peer's process, to whose change log pos refers. A node picks a new random
	// run ID each time it starts.
	peerRun uint64
	pos     uint64   // the next position to read in the peer's change log
	direct  []string // the nodes whose changes the peer need not relay
	// recentPos holds pos at the last few rounds, newest first. If the stream from a third node breaks,
	// this peer may have omitted changes that never arrived directly, so the link rewinds to the oldest
	// position.
	recentPos [5]uint64

	roundDeadline time.Time // when digests are next compared
	prevDigests   digests   // from the previous round
	mismatches    [registry.Buckets]uint8
	agreement     agreement
	copying       atomic.Bool // a copy is in progress
	restored      atomic.Bool // a copy has succeeded after the peer was restored; see Options.IsRestored
}

type digests struct{ local, remote registry.Digest }

// Under load every bucket differs, because changes are in flight. A bucket that keeps changing is
// therefore copied only after maxMismatchRounds consecutive mismatches, and at most maxForcedBuckets such
// buckets are copied in a round.
const (
	maxMismatchRounds = 15
	maxForcedBuckets  = 16
)

func (l *link) run(ctx context.Context) {
	retry := backoff.Backoff{Min: batchInterval, Max: time.Second}
	for ctx.Err() == nil {
		err := l.follow(ctx)
		l.broken.Store(err != nil)
		if l.open.Swap(false) {
			retry.Reset()
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil && !errs.Has(err, errs.Unavailable) {
			l.m.log.Debug("the change stream from a node has stopped", "node", l.peer, "error", err)
		}
		sleep.For(ctx, retry.Next())
	}
}

// follow applies the peer's changes and compares digests in each round. It returns when the stream breaks
// or must be reopened.
func (l *link) follow(ctx context.Context) error {
	l.direct = l.otherFollowedPeers()
	openCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	stream, err := l.m.opts.Peers.Stream(openCtx, l.peer, methodChanges,
		changesRequest{l.m.reg.Node(), l.peerRun, l.pos, l.direct}.append(nil))
	if err != nil {
		return err
	}
	defer stream.Close()

	for {
		roundCtx, stop := context.WithDeadline(ctx, l.nextRound())
		msg, err := stream.Recv(roundCtx)
		roundDue := roundCtx.Err() != nil
		stop()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && roundDue:
		case err != nil:
			return err
		default:
			l.open.Store(true)
			l.broken.Store(false)
			if err := l.applyChanges(ctx, msg); err != nil {
				return err
			}
		}

		if time.Now().Before(l.roundDeadline) {
			continue
		}
		l.roundDeadline = time.Time{}
		if !l.open.Load() {
			return errs.New(errs.Unavailable, "node %s did not start its change stream", l.peer)
		}
		l.compareDigests(ctx)
		copy(l.recentPos[1:], l.recentPos[:])
		l.recentPos[0] = l.pos
		if !slices.Equal(l.direct, l.otherFollowedPeers()) {
			l.pos = min(l.recentPos[len(l.recentPos)-1], l.pos)
			return nil // reopen the stream with the new list of followed peers
		}
	}
}

func (l *link) nextRound() time.Time {
	if l.roundDeadline.IsZero() {
		now := time.Now()
		l.roundDeadline = now.Add(clock.UntilTick(now, digestInterval))
	}
	return l.roundDeadline
}

// otherFollowedPeers returns the nodes whose changes arrive directly, and which this link's peer need not relay.
func (l *link) otherFollowedPeers() []string {
	return slices.DeleteFunc(l.m.followedPeers(), func(id string) bool { return id == l.peer })
}

func (l *link) applyChanges(ctx context.Context, msg []byte) error {
	c, err := readChanges(msg)
	if err != nil {
		return err
	}
	l.m.recordContact()

	if c.gap {
		// The stream skips to a new position, so the earlier changes must be copied.
		l.peerRun, l.pos = c.run, c.pos
		for i := range l.recentPos {
			l.recentPos[i] = c.pos
		}
		l.repairGap(ctx)
		l.caughtUp.Store(true)
		return nil
	}

	if _, err := l.m.reg.Merge(c.chunk, l.peer, false /* isCopy */, nil); err != nil {
		return err
	}
	l.pos = c.pos
	l.caughtUp.Store(len(c.chunk) < changesChunkBytes)
	return nil
}

func (m *Mesh) fetchDigest(ctx context.Context, peer string) (digestResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	b, err := m.opts.Peers.Call(ctx, peer, methodDigest, nil)
	if err != nil {
		return digestResponse{}, err
	}
	return readDigest(b)
}

// compareDigests runs one round of anti-entropy. A bucket that still differs although neither side
// changed it since the previous round has lost an update, and is copied. For buckets that keep changing,
// see maxMismatchRounds.
func (l *link) compareDigests(ctx context.Context) {
	if l.copying.Load() {
		return
	}

	asked := l.m.uptime()
	remote, err := l.m.fetchDigest(ctx, l.peer)
	if err != nil {
		return
	}

	l.m.recordContact() // an idle registry sends no changes

	incomplete := !l.m.isComplete() // the copy will mark the table complete, so it must cover every difference
	current := digests{l.m.reg.Digest(), remote.digest}
	if remote.state == stateComplete {
		l.agreement.record(&current, asked)
	}

	wanted, anyWanted, forced := &[registry.Buckets]bool{}, false, 0
	for i := range wanted {
		if current.local[i] == current.remote[i] {
			l.mismatches[i] = 0
			continue
		}

		l.mismatches[i]++
		needsCopy := l.mismatches[i] > 1 && current.local[i] == l.prevDigests.local[i] && current.remote[i] == l.prevDigests.remote[i]
		if !needsCopy && l.mismatches[i] >= maxMismatchRounds && forced < maxForcedBuckets {
			forced++
			l.mismatches[i] = 0
			needsCopy = true
		}
		wanted[i] = needsCopy || incomplete
		anyWanted = anyWanted || needsCopy
	}

	l.prevDigests = current
	if anyWanted || incomplete {
		l.startCopy(ctx, wanted, &remote)
	}
}

// repairGap copies every bucket that differs from the peer's.
func (l *link) repairGap(ctx context.Context) {
	remote, err := l.m.fetchDigest(ctx, l.peer)
	if err != nil {
		return // later rounds will find the differences
	}
	l.startCopy(ctx, l.m.differingBuckets(&remote), &remote)
}

func (m *Mesh) differingBuckets(remote *digestResponse) *[registry.Buckets]bool {
	local := m.reg.Digest()
	wanted := &[registry.Buckets]bool{}
	for i := range wanted {
		wanted[i] = local[i] != remote.digest[i]
	}
	return wanted
}

// startCopy copies buckets in the background, unless the peer's table is outdated or this link is already copying.
func (l *link) startCopy(ctx context.Context, wanted *[registry.Buckets]bool, remote *digestResponse) {
	state := remote.state
	if state == stateOutdated || l.copying.Swap(true) {
		return
	}
	if state == stateComplete {
		l.m.completeCopies.Add(1)
	}
	l.m.running.Go(func() {
		defer l.copying.Store(false)
		err := l.m.copyFrom(ctx, l.peer, wanted, state == stateComplete)
		if state == stateComplete {
			l.m.completeCopies.Add(-1)
		}
		l.restored.Store(err == nil && remote.restored)
		if err != nil && ctx.Err() == nil {
			l.m.log.Info("cannot copy the instances from a node; retrying", "node", l.peer, "error", err)
		}
	})
}
