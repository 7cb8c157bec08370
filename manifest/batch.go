package manifest

import (
	"cmp"
	"context"
	"math"

	"nekoq/manifest/internal/table"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func (p *plan) commit(ctx context.Context) (err error) {
	if len(p.steps) > 0 {
		res, err := replica.Submit(ctx, p.deps.Replica, state.KindBatch, state.Steps(p.steps))
		if err != nil {
			return err
		}
		p.out.Revision = res.Revision
	}

	// These also run for unchanged items, so that a repeated request completes them.
	for _, effect := range p.Deferred {
		err = cmp.Or(err, effect(ctx))
	}
	if err == nil && len(p.streams) > 0 {
		deleted := &table.Record{Set: p.req.Set, Base: math.MaxUint64, Items: p.streams}
		_, err = replica.Submit(replica.Continued(ctx), p.deps.Replica, table.KindRecord, record.Encode(deleted))
	}
	return replica.Partial(err, "the manifest was applied (apply it again to set up or delete the streams of its event logs)")
}

// streamList records the streams of pruned event logs until they are deleted, which follows the commit.
const streamList = "streams"
