package numgen

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Set says where a counter continues, and ends its wait after a restore. When it returns, no node that has
// responded issues a lower number of a segment.
func (s *Service) Set(ctx context.Context, req api.SetRequest) (*api.SetResponse, error) {
	if req.Next < 1 {
		return nil, errs.Invalid("next", req.Next, "1 or more")
	}
	h, err := s.findHandle(ctx, req.Name)
	if err != nil {
		return nil, err
	}

	set := &table.Set{Name: req.Name, Element: h.element, Next: uint64(req.Next), AllowLower: req.AllowLower}
	set.Period, set.PeriodStart = h.periodAt(s.clock.Now())
	result, _, err := replica.SubmitFor[table.SetResult](ctx, s.replica, table.KindSet, set)
	if err != nil {
		return nil, err
	}

	out := &api.SetResponse{Name: req.Name, Next: req.Next, Previous: result.Previous}
	if h.underlying != idgen.Segment {
		return out, nil
	}

	h.skipTo(set.Next)
	if silent := s.dropBlocksOnPeers(ctx, req.Name); len(silent) > 0 {
		out.Warning = "these nodes can still issue lower numbers, because they did not respond or are not upgraded yet: " + strings.Join(silent, ", ")
	}
	return out, nil
}

// periodAt returns the reset period that contains now, and its start in Unix seconds. Both are 0 without a reset.
func (h *handle) periodAt(now time.Time) (period, start uint64) {
	if h.template == nil {
		return 0, 0
	}
	if period = h.template.Period(now); period == 0 {
		return 0, 0
	}
	return period, uint64(max(h.template.PeriodStart(period).Unix(), 0))
}

// checkAfterRestore validates a choice of after_restore.
func checkAfterRestore(field, choice string) error {
	if choice != table.AfterRestoreJump && choice != table.AfterRestoreWait {
		return errs.Invalid(field, choice, "jump or wait")
	}
	return nil
}

// checkStartWithReset rejects a new generator that has a reset and the option start. Its author nearly always wants
// to continue a series at that number, and would only learn in the next period that every one begins there.
func (s *Service) checkStartWithReset(ctx context.Context, name string, o api.Options) error {
	if o.Reset == "" || o.Start <= 1 || o.PeriodStart != 0 {
		return nil
	}

	return replica.WithView(ctx, s.replica, replica.Linearizable, func(v *state.View) error {
		if _, exists, err := table.Get(v, name); exists || err != nil {
			return err
		}
		return errs.New(errs.InvalidArgument, "options.start: every %[1]s would begin at %[2]d. "+
			"To continue at %[2]d in this %[1]s only, create the generator without a start, and run `nekoq id set %[3]s --next %[2]d`. "+
			"To begin every %[1]s there, use --period-start, or the option period_start", o.Reset, o.Start, name).
			With(errs.Detail{Field: "options.start", Value: strconv.FormatInt(o.Start, 10), Limit: "no value with a reset"})
	})
}

// startOf returns the number at which a counter begins, and each of its periods.
func startOf(o api.Options) (int64, error) {
	switch {
	case o.Start < 0:
		return 0, errs.Invalid("options.start", o.Start, "1 or more")
	case o.PeriodStart == 0:
		return cmp.Or(o.Start, 1), nil
	case o.PeriodStart < 0:
		return 0, errs.Invalid("options.period_start", o.PeriodStart, "1 or more")
	case o.Reset == "":
		return 0, errs.Invalid("options.period_start", o.PeriodStart, "no value without a reset; use start for the first number")
	case o.Start != 0 && o.Start != o.PeriodStart:
		return 0, errs.Invalid("options.start", o.Start, "no value with period_start; set the next number with `nekoq id set`")
	}
	return o.PeriodStart, nil
}

// creationWarnings names the options of a new generator that will surprise its user much later.
func creationWarnings(g *table.Generator) (warnings []string) {
	o := g.Options
	if o.Template != "" && g.HasCounter() && o.AfterRestore == "" {
		warnings = append(warnings, "a restore from a backup makes its numbers jump far ahead, which can make its IDs longer; "+
			"choose with `nekoq id update "+g.Name+" --after-restore wait` or `jump`")
	}
	return warnings
}
