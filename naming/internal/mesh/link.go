package mesh

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/naming/internal/registry"
	"nekoq/services/errs"
)

// link follows one other node. Its fields belong to its goroutine.
type link struct {
	m    *Mesh
	peer string
	open atomic.Bool // its changes come
	// caughtUp is set by each message of the node after which no more changes wait.
	caughtUp atomic.Bool

	life uint64 // of the node: what the positions are of
	at   uint64 // its changes up to here are known
	has  []string
	// marks are positions of the last rounds: where another node is lost, what came over it may
	// be missing, and the changes of this one are read again from some seconds before.
	marks [5]uint64

	round  time.Time // the next one
	last   digests   // of the round before
	odd    [registry.Buckets]uint8
	repair atomic.Bool // a copy is under way
}

type digests struct{ mine, theirs registry.Digest }

// oddRounds is after how many unequal rounds a bucket is copied although it changes all the
// time, and manyOdd how many of those at once. Under a load every bucket is unequal for good
// reason: changes are on their way.
const (
	oddRounds = 15
	manyOdd   = 16
)

func (l *link) run(ctx context.Context) {
	retry := backoff.Backoff{Min: pace, Max: time.Second}
	for ctx.Err() == nil {
		err := l.follow(ctx)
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

// follow takes the changes of the node until its stream breaks, or has to be opened anew.
func (l *link) follow(ctx context.Context) error {
	l.has = l.others()
	opening, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	stream, err := l.m.o.Peers.Stream(opening, l.peer, methodChanges, changesRequest{l.m.reg.Node(), l.life, l.at, l.has}.append(nil))
	if err != nil {
		return err
	}
	defer stream.Close()

	for {
		wait, stop := context.WithDeadline(ctx, l.nextRound())
		msg, err := stream.Recv(wait)
		due := wait.Err() != nil
		stop()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && due:
		case err != nil:
			return err
		default:
			l.open.Store(true)
			if err := l.take(ctx, msg); err != nil {
				return err
			}
		}

		if time.Now().Before(l.round) {
			continue
		}
		l.round = time.Time{}
		if !l.open.Load() {
			return errs.New(errs.Unavailable, "node %s did not start its change stream", l.peer)
		}
		l.compare(ctx)
		copy(l.marks[1:], l.marks[:])
		l.marks[0] = l.at
		if !slices.Equal(l.has, l.others()) {
			l.at = min(l.marks[len(l.marks)-1], l.at)
			return nil // opened anew, with what comes over others now
		}
	}
}

func (l *link) nextRound() time.Time {
	if l.round.IsZero() {
		l.round = time.Now().Add(roundEach)
	}
	return l.round
}

// others are the nodes whose changes need not come over this one.
func (l *link) others() []string {
	return slices.DeleteFunc(l.m.follows(), func(id string) bool { return id == l.peer })
}

func (l *link) take(ctx context.Context, msg []byte) error {
	c, err := readChanges(msg)
	if err != nil {
		return err
	}
	l.m.heard()

	if c.gap {
		// What came before has to be copied.
		l.life, l.at = c.run, c.at
		for i := range l.marks {
			l.marks[i] = c.at
		}
		l.compareAll(ctx)
		l.caughtUp.Store(true)
		return nil
	}

	if _, err := l.m.reg.Merge(c.chunk, l.peer, false, nil); err != nil {
		return err
	}
	l.at = c.at
	l.caughtUp.Store(len(c.chunk) < changesBytes)
	return nil
}

// ask gets the digest of the node.
func (l *link) ask(ctx context.Context) (digestAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	b, err := l.m.o.Peers.Call(ctx, l.peer, methodDigest, nil)
	if err != nil {
		return digestAnswer{}, err
	}
	return readDigest(b)
}

// compare looks for buckets that differ although nothing has changed in them since the last
// round: something was lost on the way. Those that always change are copied after some rounds.
func (l *link) compare(ctx context.Context) {
	if l.repair.Load() {
		return
	}

	theirs, err := l.ask(ctx)
	if err != nil {
		return
	}

	now := digests{l.m.reg.Digest(), theirs.digest}
	wanted, some, odd := &[registry.Buckets]bool{}, false, 0
	for i := range wanted {
		if now.mine[i] == now.theirs[i] {
			l.odd[i] = 0
			continue
		}

		l.odd[i]++
		still := l.odd[i] > 1 && now.mine[i] == l.last.mine[i] && now.theirs[i] == l.last.theirs[i]
		if !still && l.odd[i] >= oddRounds && odd < manyOdd {
			odd++
			l.odd[i] = 0
			still = true
		}
		wanted[i] = still
		some = some || still
	}

	l.last = now
	if some || !l.m.hasCopy() {
		l.startCopy(ctx, wanted, theirs.state)
	}
}

// compareAll copies every bucket that differs, after a gap.
func (l *link) compareAll(ctx context.Context) {
	theirs, err := l.ask(ctx)
	if err != nil {
		return // the next round finds what differs
	}
	mine := l.m.reg.Digest()
	wanted := &[registry.Buckets]bool{}
	for i := range wanted {
		wanted[i] = mine[i] != theirs.digest[i]
	}
	l.startCopy(ctx, wanted, theirs.state)
}

// startCopy copies while changes go on.
func (l *link) startCopy(ctx context.Context, wanted *[registry.Buckets]bool, state int32) {
	if state == outdated || l.repair.Swap(true) {
		return
	}
	if state == complete {
		l.m.whole.Add(1)
	}
	l.m.running.Go(func() {
		defer l.repair.Store(false)
		err := l.m.copyFrom(ctx, l.peer, wanted, state == complete)
		if state == complete {
			l.m.whole.Add(-1)
		}
		if err != nil && ctx.Err() == nil {
			l.m.log.Info("cannot copy the instances from a node; retrying", "node", l.peer, "error", err)
		}
	})
}
