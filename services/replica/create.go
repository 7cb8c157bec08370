package replica

import (
	"context"
	"fmt"

	"nekoq/services/command"
	"nekoq/services/state"
)

// CreateOnly returns the Proposer to pass to Submit for a request with the parameter new. If isNew is true,
// Submit fails with already_exists and changes nothing if one of the rows exists. It cannot be a step of Together.
func CreateOnly(r Replica, isNew bool, rows ...state.NamedRow) Proposer {
	if !isNew {
		return r
	}
	return &createOnly{Replica: r, absent: rows}
}

// Conditional is CreateOnly for a request that also has a parameter such as if_revision. Unless version is nil,
// Submit fails with revision_mismatch if the row has another one. Its table must be state.Registry.Versioned.
func Conditional[V any](r Replica, isNew bool, version *V, row state.NamedRow) Proposer {
	if version == nil {
		return CreateOnly(r, isNew, row)
	}

	atVersion := row
	atVersion.Version = fmt.Sprint(*version)
	if isNew {
		return CreateOnly(r, true, row, atVersion)
	}
	return CreateOnly(r, true, atVersion)
}

type createOnly struct {
	Replica
	absent state.Absent
}

func (c *createOnly) submit(ctx context.Context, kind command.Kind, payload []byte) (res Result, err error) {
	err = Atomically(ctx, c.Replica, Step(c.Replica, state.KindAbsent, &c.absent), func(ctx context.Context) (err error) {
		res, err = Submit(ctx, c.Replica, kind, payload)
		return err
	})
	return res, err
}
