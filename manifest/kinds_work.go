package manifest

import (
	"cmp"
	"slices"

	hostsservice "nekoq/hosts"
	hosts "nekoq/hosts/api"
	"nekoq/manifest/api"
	numgen "nekoq/numgen/api"
	pipelines "nekoq/pipelines/api"
	jobs "nekoq/scheduling/api"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

var generatorKind = define(kindOf[*numgen.CreateRequest]{
	list: "generators",
	name: func(g *numgen.CreateRequest) string { return g.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &numgen.List, &numgen.ListRequest{}, func(g *numgen.Generator) {
			add(object{
				item:  &numgen.CreateRequest{Name: g.Name, Kind: g.Kind, Description: g.Description, Options: g.Options},
				omits: []omission{oneIf(g.Options.Start != 0, "counters")},

				warning: when(g.Warning != "", "has a warning: "+g.Warning),
			})
		})
	},
	put: putGenerator,
	remove: func(p *plan, g *numgen.CreateRequest, _ *object) error {
		return run(p, &numgen.Delete, &numgen.DeleteRequest{Name: g.Name})
	},
	loses: losses{onRemoval: lossOfGenerator, onPut: losesNothing},
})

// putGenerator updates what can change. Creating the generator again then fails if anything else differs.
func putGenerator(p *plan, g *numgen.CreateRequest, old *object) error {
	was, exists := old.item.(*numgen.CreateRequest)
	if !exists {
		return createGenerator(p, g)
	}

	update := &numgen.UpdateRequest{Name: g.Name, Description: &g.Description, AfterRestore: g.Options.AfterRestore}
	if was.Options.MinStep > 0 { // its kind has steps, which stay unless the item sets them
		g.Options.MinStep = cmp.Or(g.Options.MinStep, was.Options.MinStep)
		g.Options.MaxStep = cmp.Or(g.Options.MaxStep, was.Options.MaxStep)
		update.MinStep = &g.Options.MinStep
		update.MaxStep = &g.Options.MaxStep
	}
	if err := run(p, &numgen.Update, update); err != nil {
		return err
	}
	return run(p, &numgen.Create, g)
}

// createGenerator reports the warnings that only the creation of a counter has. Those of other generators last, and are
// reported when they are read back.
func createGenerator(p *plan, g *numgen.CreateRequest) error {
	made, err := call(p.draft, &numgen.Create, g)
	if err == nil && made.Warning != "" && made.Options.Start != 0 {
		p.report.notef("generators/%s has a warning: %s", g.Name, made.Warning)
	}
	return err
}

var calendarKind = define(kindOf[*api.CalendarItem]{
	list: "calendars",
	name: func(c *api.CalendarItem) string { return c.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &jobs.ListCalendars, &operation.Empty{}, func(c *jobs.Calendar) {
			add(object{item: &api.CalendarItem{Name: c.Calendar, Description: c.Description, Days: c.Days}})
		})
	},
	put: func(p *plan, c *api.CalendarItem, _ *object) error {
		return run(p, &jobs.SetCalendar, &jobs.Calendar{Calendar: c.Name, Description: c.Description, Days: c.Days})
	},
	remove: func(p *plan, c *api.CalendarItem, _ *object) error {
		return run(p, &jobs.DeleteCalendar, &jobs.CalendarRequest{Calendar: c.Name})
	},
	loses: onlyDefinition,
})

var limitKind = define(kindOf[*api.LimitItem]{
	list: "limits",
	name: func(l *api.LimitItem) string { return l.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &jobs.ListLimits, &operation.Empty{}, func(l *jobs.Limit) {
			add(object{item: &api.LimitItem{Name: l.Limit, Description: l.Description, Most: &l.Most}})
		})
	},
	put: func(p *plan, l *api.LimitItem, _ *object) error {
		if l.Most == nil {
			return errs.Invalid("most", "", "the maximum of concurrent runs")
		}
		return run(p, &jobs.SetLimit, &jobs.Limit{Limit: l.Name, Description: l.Description, Most: *l.Most})
	},
	remove: func(p *plan, l *api.LimitItem, _ *object) error {
		return run(p, &jobs.DeleteLimit, &jobs.LimitRequest{Limit: l.Name})
	},
	loses: onlyDefinition,
})

var jobKind = define(kindOf[*jobs.NamedSpec]{
	list:   "jobs",
	name:   func(j *jobs.NamedSpec) string { return inArea(j.Area, j.Name) },
	linked: true,
	loose:  true,
	read: func(d *draft, add func(object)) error {
		return each(d, &jobs.ListJobs, &jobs.ListJobsRequest{}, func(j *jobs.Job) {
			add(object{
				item:     &jobs.NamedSpec{Area: j.Area, Name: j.Name, JobSpec: j.JobSpec},
				listed:   new(j.State),
				revision: j.Revision,
				owner:    &j.State.Owner,
				inputs:   blocked(j.State.Blocked),
				blocked:  j.State.Blocked,
				warning:  when(j.State.Warning != "", "has a warning: "+j.State.Warning),
				omits:    []omission{oneIf(j.State.Paused, "pauses"), oneIf(j.State.LastRun != "" || j.State.Running > 0, "histories of runs"), oneIf(j.Version > 1, "histories of versions")},

				deviation: when(j.State.Paused, `it stays paused; use "nekoq job resume"`),
			})
		})
	},
	put: func(p *plan, j *jobs.NamedSpec, old *object) error {
		job, err := call(p.draft, &jobs.SetJob, &jobs.SetJobRequest{Area: j.Area, Job: j.Name, JobSpec: j.JobSpec, IfRevision: &old.revision})
		if err == nil && job.Warning != "" {
			p.report.notef("jobs/%s has a warning: %s", inArea(j.Area, j.Name), job.Warning)
		}
		return err
	},
	remove: func(p *plan, j *jobs.NamedSpec, _ *object) error {
		return run(p, &jobs.DeleteJob, &jobs.DeleteJobRequest{Area: j.Area, Job: j.Name})
	},
	loses: losses{onRemoval: lossOfJob, onPut: warnOfJobChange, removalOnlyWarns: true},
})

var pipelineKind = define(kindOf[*api.PipelineItem]{
	list:   "pipelines",
	name:   func(p *api.PipelineItem) string { return p.Name },
	linked: true,
	loose:  true,
	read: func(d *draft, add func(object)) error {
		return each(d, &pipelines.List, &pipelines.ListRequest{}, func(p *pipelines.Pipeline) {
			add(object{
				item:     &api.PipelineItem{Ref: pipelines.Ref{Name: p.Name}, Spec: p.Spec},
				listed:   p,
				revision: p.Revision,
				owner:    &p.Owner,
				inputs:   blocked(p.Reason),
				blocked:  p.Reason,
				idle:     p.Reason != "",
				omits: []omission{
					oneIf(p.Desired == pipelines.Stopped, "stops"),
					oneIf(p.Counts.Read > 0, "positions"),
				},
				deviation: when(p.Desired == pipelines.Stopped, `it stays stopped; use "nekoq pipeline start"`),
			})
		})
	},
	put: putPipeline,
	remove: func(p *plan, item *api.PipelineItem, _ *object) error {
		if item.Source.Topic != "" {
			if err := p.keepEmpty("", pipelines.SourceQueue(item.Name, &item.Source)); err != nil {
				return err
			}
		}
		p.parts = append(p.parts, partsOf(item)...)
		return run(p, &pipelines.Delete, &item.Ref)
	},
	loses: losses{onRemoval: lossOfPipeline, onPut: losesNothing}, // another source needs a reset, which no item has
})

func putPipeline(p *plan, item *api.PipelineItem, old *object) error {
	stepsBefore := len(p.Steps)
	applied, err := call(p.draft, &pipelines.Apply, &pipelines.ApplyRequest{Ref: item.Ref, Spec: item.Spec})
	if err == nil {
		for _, warning := range applied.Warnings {
			p.report.notef("pipelines/%s has a warning: %s", item.Name, warning)
		}
	}

	// Any command beside the pipeline's own has created one of its topics, its queue or its binding.
	// That is a change even if the pipeline reads the same.
	createdParts := len(p.Steps) > stepsBefore+1
	if createdParts && old.exists() {
		old.inputs["topology"] = "incomplete"
	}
	return err
}

// partsOf returns the IDs of the queue and the binding that are created and deleted with a pipeline.
func partsOf(item *api.PipelineItem) []string {
	if item.Source.Topic == "" {
		return nil
	}
	queue := pipelines.SourceQueue(item.Name, &item.Source)
	return []string{"queues/" + queue, "bindings/" + word(item.Source.Topic) + " -> " + word(queue)}
}

var appKind = define(kindOf[*api.AppItem]{
	list:  "apps",
	name:  func(a *api.AppItem) string { return inArea(a.Area, a.Name) },
	loose: true,

	remembersPut: true, // so that a release which was rolled back starts again when a file drops it and then brings it back
	read: func(d *draft, add func(object)) error {
		return each(d, &hosts.ListApps, &hosts.ListAppsRequest{}, func(a *hosts.App) {
			inputs := blocked(a.Blocked)
			inputs["release"] = a.Latest.Number // a new one also follows from new configuration
			add(object{
				item:    &api.AppItem{AppRef: a.AppRef, AppSpec: a.Latest.Spec},
				owner:   &a.Owner,
				inputs:  inputs,
				blocked: a.Blocked,
				idle:    a.Blocked != "" && a.Current == 0,
				omits: []omission{
					{"packages", uint64(len(a.Latest.Spec.Package))},
					oneIf(a.State == hosts.AppStopped, "stops"),
					oneIf(a.Latest.Number > 1, "histories of releases"),
				},
				deviation: when(a.State == hosts.AppStopped, `it stays stopped; use "nekoq app restart"`),
			})
		})
	},
	put:    putApp,
	remove: func(p *plan, a *api.AppItem, _ *object) error { return run(p, &hosts.DeleteApp, &a.AppRef) },
	loses:  onlyDefinition, // its earlier releases are earlier versions of its file
})

// putApp lets the draft have the packages that a dry run takes as uploaded, and then applies the app.
func putApp(p *plan, a *api.AppItem, _ *object) error {
	for _, hash := range a.Package {
		if !slices.Contains(p.req.Uploads, hash) {
			continue
		}
		if err := hostsservice.AssumePackage(p.ctx, p.deps.Replica, a.AppRef, hash); err != nil {
			return err
		}
	}

	applied, err := call(p.draft, &hosts.ApplyApp, &hosts.ApplyAppRequest{AppRef: a.AppRef, AppSpec: a.AppSpec, IfChanged: !p.req.Redeploy})
	if err != nil {
		return err
	}
	if applied.Kept != "" {
		p.report.notef(`apps/%s is not deployed again, because %s and its item is unchanged; to deploy it anyway, use "nekoq app apply", or add --redeploy`,
			applied.AppRef, applied.Kept)
	}
	p.report.addRelease(api.ItemRelease{Area: applied.Area, Name: applied.Name, Number: applied.Release, IsNew: applied.Changed})
	return nil
}

var alertKind = define(kindOf[*alerts.Rule]{
	list:  "alerts",
	name:  func(r *alerts.Rule) string { return r.Name },
	loose: true,
	read: func(d *draft, add func(object)) error {
		return each(d, &alerts.ListRules, &operation.Empty{}, func(r *alerts.Rule) {
			add(object{item: r, revision: r.Revision, owner: new(r.Owner), inputs: blocked(r.Blocked), blocked: r.Blocked})
		})
	},
	put: func(p *plan, r *alerts.Rule, old *object) error {
		r.IfRevision = &old.revision
		return run(p, &alerts.SetRule, r)
	},
	remove: func(p *plan, r *alerts.Rule, _ *object) error { return run(p, &alerts.DeleteRule, &r.Ref) },
	loses:  onlyDefinition,
})
