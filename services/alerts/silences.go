package alerts

import (
	"bytes"
	"context"
	"strings"
	"time"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// maxSilence limits how far from now a silence starts and ends.
const maxSilence = 366 * 24 * time.Hour

// SetSilence creates or replaces a silence.
func (s *Service) SetSilence(ctx context.Context, r *api.Silence) (*api.Silence, error) {
	if err := checkName(r.Name); err != nil {
		return nil, err
	}
	now := s.deps.Clock.Now()
	silence := table.Silence{Name: r.Name, Comment: r.Comment}
	if err := setMatchers(&silence, r); err != nil {
		return nil, err
	}
	if err := setPeriod(&silence, r, now); err != nil {
		return nil, err
	}

	jobs := auth.Resource{Service: "scheduling", Kind: "job"}
	if err := auth.Require(ctx, s.deps.Auth, append(writeDemands(api.RuleResource(""), silence.Rule), writeDemands(jobs, silence.Job)...)); err != nil {
		return nil, err
	}

	row, err := s.silenceRow(ctx, r.Name, now)
	if err != nil {
		return nil, err
	}
	stored, _, err := replica.SubmitFor[table.Silence](ctx, replica.CreateOnly(s.deps.Replica, r.New, row), table.KindSetSilence, &silence)
	return describeSilence(&stored, now), err
}

// silenceRow returns the row of a silence. An expired one is only kept for display, so its name is free.
func (s *Service) silenceRow(ctx context.Context, name string, now time.Time) (state.NamedRow, error) {
	row := state.RowByName(table.Silences, "silence", name)
	err := replica.WithView(ctx, s.deps.Replica, replica.Linearizable, func(view *state.View) error {
		value, exists := view.Get(row.Table, row.Key)
		if !exists {
			return nil
		}
		old, err := record.Decode[table.Silence](value)
		if old.State(now) == api.SilenceExpired {
			row.Obsolete = bytes.Clone(value)
		}
		return err
	})
	return row, err
}

func setMatchers(s *table.Silence, r *api.Silence) error {
	s.Rule, s.Target, s.Job = r.Rule, r.Target, r.Job
	if s.Rule == "" && s.Target != "" {
		s.Rule = "*"
	}
	if s.Job != "" && s.Job != "*" && !strings.Contains(s.Job, "/") {
		s.Job = "default/" + s.Job
	}

	const want = "a name, or a prefix followed by *"
	switch rule := strings.TrimSuffix(s.Rule, "*"); {
	case s.Rule == "" && s.Job == "":
		return errs.New(errs.InvalidArgument, "rule, target, job: specify at least one of them; * matches all").With(errs.Detail{Field: "rule"})
	case rule != "" && checkName(rule) != nil:
		return errs.Invalid("rule", r.Rule, want)
	case strings.Contains(strings.TrimSuffix(s.Target, "*"), "*"):
		return errs.Invalid("target", r.Target, want)
	case strings.Contains(strings.TrimSuffix(s.Job, "*"), "*"):
		return errs.Invalid("job", r.Job, want)
	}
	return nil
}

func setPeriod(s *table.Silence, r *api.Silence, now time.Time) error {
	s.Starts, s.Ends = r.Starts, r.Ends
	if s.Starts.IsZero() {
		s.Starts = now
	}
	if s.Ends.IsZero() {
		s.Ends = s.Starts.Add(time.Duration(r.For))
	}

	switch {
	case r.Ends.IsZero() == (r.For == 0):
		return errs.New(errs.InvalidArgument, "for, ends: specify exactly one of them").With(errs.Detail{Field: "for"})
	case now.Sub(s.Starts) > maxSilence:
		return errs.Invalid("starts", s.Starts.Format(time.RFC3339), "a time within 366 days from now")
	case !s.Ends.After(s.Starts) || !s.Ends.After(now) || s.Ends.Sub(now) > maxSilence:
		return errs.Invalid("ends", s.Ends.Format(time.RFC3339), "a time after the start, within the next 366 days")
	}
	return nil
}

// writeDemands returns the permission to write all resources of a kind that a pattern matches.
func writeDemands(kind auth.Resource, pattern string) []auth.Demand {
	if pattern == "" {
		return nil
	}
	kind.Name = pattern
	if prefix, isPrefix := strings.CutSuffix(pattern, "*"); isPrefix {
		kind = kind.StartingWith(prefix)
	}
	return []auth.Demand{{Action: auth.Write, Resource: kind}}
}

// ListSilences returns the silences that the caller may read.
func (s *Service) ListSilences(ctx context.Context, _ *operation.Empty) (*api.SilenceList, error) {
	list, visible := &api.SilenceList{Silences: []api.Silence{}}, auth.SightOf(ctx, "alerts", "alert")
	return list, replica.WithView(ctx, s.deps.Replica, replica.Linearizable, func(view *state.View) error {
		silences, err := table.ListSilences(view)
		for i := range silences {
			if visible.Shows(silences[i].Name) {
				list.Silences = append(list.Silences, *describeSilence(&silences[i], s.deps.Clock.Now()))
			}
		}
		return err
	})
}

func describeSilence(s *table.Silence, now time.Time) *api.Silence {
	return &api.Silence{
		SilenceRef: api.SilenceRef{Name: s.Name}, Rule: s.Rule, Target: s.Target, Job: s.Job,
		Starts: s.Starts.UTC(), Ends: s.Ends.UTC(), Comment: s.Comment, State: s.State(now), Actor: s.Actor,
	}
}

// DeleteSilence ends and deletes a silence.
func (s *Service) DeleteSilence(ctx context.Context, r *api.SilenceRef) (*operation.Empty, error) {
	if err := checkName(r.Name); err != nil {
		return nil, err
	}
	_, err := replica.Submit(ctx, s.deps.Replica, table.KindDeleteSilence, record.Encode(&table.DeleteSilence{Name: r.Name}))
	return &operation.Empty{}, err
}

// JobSilences returns a function that reports whether a job is silenced at a time. It needs no running Service.
func JobSilences(r state.Reader, now time.Time) (func(area, name string) bool, error) {
	active, err := table.SilencesAt(r, now)
	return active.MatchJob, err
}
