package numgen

import (
	"context"
	"fmt"
	"time"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// Set says where a counter continues, and ends its wait after a restore.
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
	if h.underlying == idgen.Segment {
		out.Warning = "nodes and clients first use up the blocks of numbers that they have, or drop them when they restart"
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

// creationWarnings names the options of a new generator that will surprise its user much later.
func creationWarnings(g *table.Generator) (warnings []string) {
	o := g.Options
	if o.Reset != "" && o.Start > 1 {
		warnings = append(warnings, fmt.Sprintf("every %s begins at %d, not only this one; "+
			"to continue at %[2]d once, delete it, create it without --start, and run `nekoq id set %[3]s --next %[2]d`", o.Reset, o.Start, g.Name))
	}
	if o.Template != "" && g.HasCounter() && o.AfterRestore == "" {
		warnings = append(warnings, "a restore from a backup makes its numbers jump far ahead, which can make its IDs longer; "+
			"choose with `nekoq id update "+g.Name+" --after-restore wait` or `jump`")
	}
	return warnings
}
