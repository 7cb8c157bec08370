package naming

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// maxFollowWait bounds the wait for a command's event, because a step of a transaction may emit none.
const maxFollowWait = 2 * time.Second

// submit runs a command and waits until this node's queries show its effect. Their responses are
// cached, and followState invalidates them only after the command has been applied.
func submit[A any, P record.Pointer[A]](ctx context.Context, s *Service, kind command.Kind, payload record.Fields) (A, error) {
	return submitTo[A, P](ctx, s, s.deps.Replica, kind, payload)
}

// submitTo is submit with a Proposer from replica.CreateOnly.
func submitTo[A any, P record.Pointer[A]](ctx context.Context, s *Service, to replica.Proposer, kind command.Kind, payload record.Fields) (A, error) {
	result, res, err := replica.SubmitFor[A, P](ctx, to, kind, payload)
	if err == nil && res.Changed && replica.DraftOf(ctx) == nil {
		ctx, cancel := context.WithTimeout(ctx, maxFollowWait)
		defer cancel()
		s.followed.await(ctx, res.Revision)
	}
	return result, err
}

// progress is the store revision up to which followState has handled events.
type progress struct {
	revision atomic.Uint64
	advanced wake.Broadcast
}

func (p *progress) advance(revision uint64) {
	storeMax(&p.revision, revision)
	p.advanced.Notify()
}

// await returns when the revision is reached or ctx ends.
func (p *progress) await(ctx context.Context, revision uint64) {
	for ctx.Err() == nil {
		advanced := p.advanced.Next() // before the read, so that no advance is missed
		if p.revision.Load() >= revision {
			return
		}

		wake.Wait(ctx, advanced)
	}
}
