package mqtt

import (
	"context"
	"errors"

	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

var errDiskFull = errs.New(errs.StorageFull, "the disk of a node is nearly full; consume or delete stored messages, or free some space")

// submitWhatFits submits a batch again that was rejected for lack of disk space: first without the operations that
// add to backlogs, and then with only the essential ones. One client's backlog thus stops no other client.
func submitWhatFits(ctx context.Context, r replica.Viewer, lease *session.Session, batch mqtttable.Batch) (mqtttable.Results, error) {
	classes, err := replica.Read(ctx, r, replica.Stale, func(v *state.View) []state.SpaceClass {
		classes := make([]state.SpaceClass, len(batch.Ops))
		for i := range batch.Ops {
			classes[i] = batch.Ops[i].SpaceUse(v).Class
		}
		return classes
	})
	if err != nil {
		return nil, err
	}

	results, err := submitExcept(ctx, lease, batch, withhold(batch.Ops, classes, state.ClassBacklog))
	if errors.Is(err, session.ErrStorageFull) {
		// The mark is for a leader whose newer state gives an operation another class.
		return submitExcept(replica.Essential(ctx), lease, batch, withhold(batch.Ops, classes, state.ClassMessages))
	}
	return results, err
}

// withhold selects the operations whose class is at least the given one, and the publishes that would overtake a
// repeated one [MQTT-4.6.0-5].
func withhold(ops []mqtttable.Op, classes []state.SpaceClass, from state.SpaceClass) (withheld []bool) {
	withheld = make([]bool, len(ops))
	waiting := map[uint64]bool{} // the connections that will repeat a publish
	for i := range ops {
		op := &ops[i]
		withheld[i] = classes[i] >= from || (op.Publish != nil && waiting[op.Connection])
		if withheld[i] && op.Publish != nil && op.Publish.Mode.ActionFor(mqtttable.DiskFull) == mqtttable.AwaitRoom {
			waiting[op.Connection] = true
		}
	}
	return withheld
}

// submitExcept submits the operations that are not withheld. The others get the outcome DiskFull, each in its place.
func submitExcept(ctx context.Context, lease *session.Session, batch mqtttable.Batch, withheld []bool) (results mqtttable.Results, err error) {
	all := batch.Ops
	batch.Ops = nil
	for i := range all {
		if !withheld[i] {
			batch.Ops = append(batch.Ops, all[i])
		}
	}

	var applied mqtttable.Results
	if len(batch.Ops) > 0 {
		applied, err = session.SubmitFor[mqtttable.Results](ctx, lease, mqtttable.KindBatch, &batch)
	}

	for i := range all {
		switch {
		case withheld[i]:
			results = append(results, mqtttable.Result{Outcome: mqtttable.DiskFull})
		case len(applied) == 0: // the command has stopped here
			return results, err
		default:
			results = append(results, applied[0])
			applied = applied[1:]
		}
	}
	return results, err
}
