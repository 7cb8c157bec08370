package warehouse_test

import (
	"context"
	"testing"
	"time"

	"nekoq/services/command"
	"nekoq/services/replica"
)

// endAfter is a replica that cancels the request after a command is applied and before its result is used.
type endAfter struct{ replica.Replica }

type endKey struct{}

func (e *endAfter) Propose(ctx context.Context, c command.Command) (replica.Result, error) {
	res, err := e.Replica.Propose(ctx, c)
	if end, ok := ctx.Value(endKey{}).(context.CancelFunc); ok {
		end()
	}
	return res, err
}

// A lease operation that was applied is not reported as failed if the request is then canceled.
func TestLeaseIsGrantedAsTheRequestEnds(t *testing.T) {
	n := localNodeOver(t, nil, func(l replica.Replica) replica.Replica { return &endAfter{l} })
	within := func() context.Context {
		ctx, end := context.WithCancel(t.Context())
		return context.WithValue(ctx, endKey{}, end)
	}
	l, err := n.KV.GrantLease(within(), 7, time.Minute)
	if err != nil || l.ID != 7 || l.Revision == 0 {
		t.Errorf("grant: %+v %v", l, err)
	}
	if l, err = n.KV.KeepLease(within(), 7); err != nil || l.Remaining != time.Minute {
		t.Errorf("keep-alive: %+v %v", l, err)
	}
	if rev, err := n.KV.RevokeLease(within(), 7); err != nil || rev == 0 {
		t.Errorf("revoke: %d %v", rev, err)
	}
}
