package scheduling

import (
	"context"
	"fmt"
	"strings"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func limitToAPI(l *table.Limit) *api.Limit {
	return &api.Limit{Limit: l.Name, Most: int(l.Max), Running: int(l.Running), Description: l.Description, Changed: stampToAPI(&l.Stamp)}
}

// SetLimit creates or updates a limit on concurrent runs.
func (s *Service) SetLimit(ctx context.Context, req *api.Limit) (*api.Limit, error) {
	if len(req.Limit) > 4096 || !strings.HasPrefix(req.Limit, table.TargetLimitPrefix) {
		if err := api.CheckName("limit", req.Limit); err != nil {
			return nil, err
		}
	}
	if req.Most < 0 || req.Most > 1_000_000 {
		return nil, errs.Invalid("most", req.Most, "0 to 1000000")
	}
	if len(req.Description) > api.MaxText {
		return nil, errs.Invalid("description", req.Description, "at most 256 bytes")
	}
	to := replica.Conditional(s.replica, req.New, req.IfRevision, state.RowByName(table.Limits, "limit", req.Limit))
	stored, _, err := replica.SubmitFor[table.Limit](ctx, to, table.KindSetLimit, &table.Limit{
		Name:        req.Limit,
		Max:         uint64(req.Most),
		Description: req.Description,
	})
	return limitToAPI(&stored), err
}

// ListLimits returns all concurrency limits.
func (s *Service) ListLimits(ctx context.Context, _ *operation.Empty) (*api.LimitList, error) {
	list := &api.LimitList{Limits: []api.Limit{}}
	return list, listNamed(ctx, s, table.Limits, func(l *table.Limit) { list.Limits = append(list.Limits, *limitToAPI(l)) })
}

// DeleteLimit deletes a limit that no job names.
func (s *Service) DeleteLimit(ctx context.Context, req *api.LimitRequest) (*api.Deleted, error) {
	return s.deleteNamed(ctx, table.KindDeleteLimit, req.Limit)
}

// missingLimitWarning returns the warning about a stored job that names a limit which does not exist, or "". No request
// can make such a job, but one from before clusterversion.LimitsInUse keeps running.
func missingLimitWarning(r state.Reader, rules *table.Rules) string {
	missing := rules.MissingLimits(r)
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("the concurrency limit %q does not exist, and so limits nothing; create it, or correct the job's limits", missing[0])
}
