package query

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/traces/api"
	"nekoq/traces/internal/stats"
	"nekoq/traces/internal/store"
)

const (
	defaultPeriod = time.Hour
	maxPeriod     = 366 * 24 * time.Hour
	maxLimit      = 1000
	maxWait       = time.Minute

	maxPoints     = 1500
	defaultPoints = 720 // the most that a default step gives
)

// resolvePeriod validates a period and returns it with only From and To, so that all nodes use the same one.
func resolvePeriod(p api.Period, now time.Time) (api.Period, error) {
	since := time.Duration(p.Since)
	if since < 0 || since > maxPeriod {
		return p, errs.Invalid("since", since.String(), "a positive duration of at most 8784h (366 days)")
	}
	if since != 0 && !p.From.IsZero() {
		return p, errs.Invalid("since", since.String(), "omitted when from is set")
	}

	from, to := p.From, p.To
	if to.IsZero() {
		to = now
	}
	if from.IsZero() {
		from = to.Add(-cmp.Or(since, defaultPeriod))
	}

	const years = "a time in the years 1970 to 2200"
	switch {
	case to.Unix() < 0 || to.Year() > 2200:
		return p, errs.Invalid("to", to.Format(time.RFC3339), years)
	case from.Unix() < 0:
		return p, errs.Invalid("from", from.Format(time.RFC3339), years)
	case !from.Before(to) || to.Sub(from) > maxPeriod:
		return p, errs.Invalid("from", from.Format(time.RFC3339), "a time in the 366 days before "+to.Format(time.RFC3339))
	}
	return api.Period{From: from.UTC(), To: to.UTC()}, nil
}

// finestStep returns the finest step that is still kept at the start of a period, and gives at most so many points.
func finestStep(p api.Period, now time.Time, points int) stats.Step {
	for _, step := range stats.Steps {
		if now.Sub(p.From) <= step.Retention() && p.To.Sub(p.From).Seconds() <= float64(points)*step.Length().Seconds() {
			return step
		}
	}
	return stats.Day
}

// resolveMetrics validates a request and sets its defaults. It allows limit points, and by default gives at most preferred.
func resolveMetrics(r api.MetricsRequest, now time.Time, preferred, limit int) (_ api.MetricsRequest, err error) {
	if r.Period, err = resolvePeriod(r.Period, now); err != nil {
		return r, err
	}

	step := cmp.Or(stats.Step(r.Step), finestStep(r.Period, now, preferred))
	if !slices.Contains(stats.Steps, step) {
		return r, errs.Invalid("step", r.Step, "minute, hour or day")
	}
	if points := int(r.To.Sub(r.From) / step.Length()); points > limit {
		return r, errs.Invalid("step", r.Step,
			fmt.Sprintf("a step that gives at most %d points, not %d; choose a longer step or a shorter period", limit, points))
	}
	r.Step = string(step)
	return r, nil
}

func resolveFind(r api.FindRequest, now time.Time) (_ api.FindRequest, err error) {
	r.Order, r.Limit = cmp.Or(r.Order, api.Newest), cmp.Or(r.Limit, 20)
	switch {
	case r.Order != api.Newest && r.Order != api.Slowest:
		return r, errs.Invalid("order", r.Order, "newest or slowest")
	case r.MinDuration < 0:
		return r, errs.Invalid("min_duration", time.Duration(r.MinDuration).String(), "a duration that is not negative")
	case r.MaxDuration != 0 && r.MaxDuration < r.MinDuration:
		return r, errs.Invalid("max_duration", time.Duration(r.MaxDuration).String(),
			fmt.Sprintf("at least min_duration (%s)", time.Duration(r.MinDuration)))
	case r.Failed && r.Succeeded:
		return r, errs.Invalid("succeeded", true, "omitted when failed is set")
	}

	r.Period, err = resolvePeriod(r.Period, now)
	return r, cmp.Or(checkLimit(r.Limit), err)
}

// resolveLogs leaves the level and the attributes to the store.
func resolveLogs(r api.LogsRequest, now time.Time) (_ api.LogsRequest, err error) {
	if wait := r.Waits(); wait < 0 || wait > maxWait {
		return r, errs.Invalid("wait", wait.String(), "a duration from 0s to 1m")
	}
	if r.TraceID != "" {
		if _, err := store.ParseTraceID(r.TraceID); err != nil {
			return r, err
		}
	}

	if r.TraceID == "" || r.Since != 0 || !r.From.IsZero() || !r.To.IsZero() {
		r.Period, err = resolvePeriod(r.Period, now)
	}
	r.Limit = cmp.Or(r.Limit, 100)
	return r, cmp.Or(checkLimit(r.Limit), err)
}

func checkService(name string) error {
	if name == "" {
		return errs.Invalid("service", name, "the name of a service")
	}
	return nil
}

func checkLimit(limit int) error {
	if limit < 1 || limit > maxLimit {
		return errs.Invalid("limit", limit, fmt.Sprintf("a number from 1 to %d", maxLimit))
	}
	return nil
}
