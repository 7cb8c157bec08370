package scheduling

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// checkJobOwner returns an error unless the owner of a version could apply it now. Earlier releases
// required no permission for a job's references, so only a deny rule withdraws it.
func (s *Service) checkJobOwner(area, name string, version *table.Version, spec *api.JobSpec) error {
	write := auth.Demand{Action: auth.Write, Resource: api.JobResource(area, name)}
	if err := s.owners.Check(version.EffectiveOwner(), append(s.targetDemands(&spec.Target), write)...); err != nil {
		return err
	}
	return s.owners.CheckDenyRules(version.EffectiveOwner(), api.NeedsOfReferences(area, spec)...)
}

// checkRunOwner checks the owner's permissions before each attempt. A run belongs to the owner of its own
// version, so that runs of an old definition do not gain the permissions of the user who replaced it.
func (s *Service) checkRunOwner(v *state.View, a *assignment) error {
	if auth.AllowsAll(s.auth) {
		return nil
	}
	version, _, err := table.ReadVersion(v, a.key.Job, a.run.Version)
	if err != nil {
		return err
	}
	a.owner = version.EffectiveOwner()
	return s.checkJobOwner(a.vars.Area, a.vars.Job, &version, a.spec)
}

// maxBlockedNotices limits the blocked jobs that are listed by name. One user may own thousands.
const maxBlockedNotices = 20

// blockedCache keeps the result of findBlocked, which reads every job, until definitions or permissions change.
type blockedCache struct {
	mu      clock.Mutex
	written uint64
	changed <-chan struct{}
	notices []console.Notice
}

// blockedNotices reports the jobs and alerts that their owners may no longer run.
func (s *Service) blockedNotices(ctx context.Context) []console.Notice {
	if auth.AllowsAll(s.auth) {
		return nil
	}
	c := &s.blocked
	c.mu.Lock()
	defer c.mu.Unlock()

	written, _ := s.replica.Written(table.Versions, table.Alarms)
	if changed := s.owners.Changed(); changed != c.changed || written != c.written {
		if notices, err := s.findBlocked(ctx); err == nil {
			c.written = written
			c.changed = changed
			c.notices = notices
		}
	}
	return slices.Clone(c.notices)
}

func (s *Service) findBlocked(ctx context.Context) (notices []console.Notice, err error) {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	v.Until(ctx)

	blocked := 0
	jobsErr := eachJob(v, &api.Choice{}, nil, func(_ []byte, job uint32, head *table.Head, _ *table.Plan) bool {
		version, spec, err := readSpec(v, job, head.Version)
		if err != nil {
			return true // the runs of a damaged job fail, and say why
		}
		if err := s.checkJobOwner(head.Area, head.Name, &version, spec); err != nil {
			if blocked++; blocked <= maxBlockedNotices {
				name := head.Area + "/" + head.Name
				notices = append(notices, owner.Notice("job "+name, console.Link("jobs", name), err).About(api.JobResource(head.Area, head.Name)))
			}
		}
		return true
	})
	if blocked > maxBlockedNotices {
		rest := notices[0].About(api.NeedsOfArea("")[0].Resource)
		rest.Subject = "jobs"
		rest.Link = "/portal/jobs"
		rest.Text = fmt.Sprintf("More jobs are blocked because of their owners: %d", blocked-maxBlockedNotices)
		notices = append(notices, rest)
	}

	alarmsErr := table.EachNamed(v, table.Alarms, func(a *table.Alarm) {
		if err := s.alerts.checkOwner(a); err != nil {
			alarm := api.DeleteAlarm.Needs(&api.AlarmRequest{Alarm: a.Name})[0].Resource
			notices = append(notices, owner.Notice("job alert "+a.Name, "/portal/jobs/rules", err).About(alarm))
		}
	})
	if err := cmp.Or(jobsErr, alarmsErr); err != nil {
		return notices, err
	}
	return notices, v.Cut()
}
