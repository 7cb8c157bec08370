package simulation

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestRequestsWithoutAQuorumFailByTheirDeadline(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Secure: true})
		last := c.Followers()[0]
		for _, n := range c.Running(last) {
			n.Kill()
		}

		const timeout = 2 * time.Second
		kv := c.Client(last).KV()
		for name, send := range map[string]func(context.Context) error{
			"put": func(ctx context.Context) error { _, err := kv.Put(ctx, "key", nil); return err },
			"get": func(ctx context.Context) error { _, err := kv.Get(ctx, "key"); return err },
		} {
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			err := send(ctx)
			cancel()

			require.Contains(t, []errs.Code{errs.NoLeader, errs.OutcomeUnknown, errs.DeadlineExceeded, errs.Unavailable}, errs.CodeOf(err), "%s: %v", name, err)
			require.LessOrEqual(t, time.Since(start), timeout, name)
		}
	})
}
