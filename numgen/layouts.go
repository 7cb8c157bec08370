package numgen

import (
	"context"
	"time"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// minLifetimeYears is how long the time bits of a new generator must last. The layout cannot change later.
const minLifetimeYears = 10

// checkLayoutIfNew applies checkNewLayout unless the generator exists, so that its definition can still be applied again.
func checkLayoutIfNew(ctx context.Context, r replica.Viewer, req *api.CreateRequest, o api.Options, now time.Time) error {
	layout, err := o.Layout(idgen.Behind(req.Kind, o.Of), 0)
	if err != nil {
		return err
	}
	rejection := checkNewLayout(layout, now)
	if rejection == nil {
		return nil
	}

	return replica.WithView(ctx, r, replica.Linearizable, func(v *state.View) error {
		if _, exists, err := table.Get(v, req.Name); exists || err != nil {
			return err
		}
		return rejection
	})
}

// checkNewLayout rejects a snowflake layout that ends soon, or that belongs to a library with another unit of time.
func checkNewLayout(l idgen.Layout, now time.Time) error {
	if l.Kind != idgen.Snowflake {
		return nil
	}
	if isSonyflake(l) {
		return errSonyflake
	}

	end := endOf(l)
	if end.Before(now.AddDate(minLifetimeYears, 0, 0)) {
		return errs.New(errs.InvalidArgument,
			"time_bits: %d bits of milliseconds from %s run out on %s, and a new generator must last %d years; "+
				"use more time bits or a later epoch",
			l.TimeBits, time.UnixMilli(l.Epoch).UTC().Format(time.DateOnly), end.Format(time.DateOnly), minLifetimeYears).
			With(errs.Detail{Field: "time_bits", Value: utoa(uint64(l.TimeBits)), Limit: "a layout that lasts " + utoa(minLifetimeYears) + " years"})
	}
	return nil
}

// endOf returns when the time bits of a snowflake layout run out.
func endOf(l idgen.Layout) time.Time { return time.UnixMilli(l.Epoch + 1<<l.TimeBits).UTC() }

// endsBefore returns the day on which a generator's time bits run out, if that is before the deadline.
func endsBefore(g *api.Generator, deadline time.Time) (day string, ends bool) {
	l, err := g.Options.Layout(g.Behind(), 0)
	if err != nil || l.Kind != idgen.Snowflake || !endOf(l).Before(deadline) {
		return "", false
	}
	return endOf(l).Format(time.DateOnly), true
}

// withWarning marks a generator that would not last long enough to be created now.
func withWarning(g api.Generator, now time.Time) api.Generator {
	if day, ends := endsBefore(&g, now.AddDate(minLifetimeYears, 0, 0)); ends {
		g.Warning = "its time bits end on " + day + ", and it issues no IDs after that; replace it with a generator that lasts longer"
	}
	return g
}

// isSonyflake recognizes Sonyflake's widths: 39 bits of time, then 8 of sequence and 16 of machine ID. Users
// enter the last two by name or by position.
func isSonyflake(l idgen.Layout) bool {
	byName := l.WorkerBits == 16 && l.SlotBits == 8
	byPosition := l.WorkerBits == 8 && l.SlotBits == 16
	return l.TimeBits == 39 && (byName || byPosition)
}

var errSonyflake = errs.New(errs.InvalidArgument,
	"time_bits: 39 with fields of 8 and 16 bits is Sonyflake's layout, which is not supported: it counts units of 10 ms "+
		"and ends in the machine ID, but a snowflake counts milliseconds and ends in the sequence; "+
		"to replace Sonyflake, keep its epoch and use the default bits, which give larger IDs than all of its own").
	With(errs.Detail{Field: "time_bits", Value: "39", Limit: "a layout that counts milliseconds"})
