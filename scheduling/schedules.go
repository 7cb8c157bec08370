package scheduling

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"sync"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// cache holds values that are derived from immutable rows. When it is full, it evicts arbitrary entries.
type cache[K comparable, V any] struct {
	maxWeight int // limit on the total weight
	weight    func(V) int

	// loadMu serializes loads. Compiling a job can take tens of megabytes, and all shards of a run
	// request it at once.
	loadMu sync.Mutex

	mu      sync.Mutex
	entries map[K]V
	used    int
}

func (c *cache[K, V]) find(k K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.entries[k]
	return v, ok
}

func (c *cache[K, V]) get(k K, load func() (V, error)) (V, error) {
	if v, ok := c.find(k); ok {
		return v, nil
	}

	c.loadMu.Lock()
	defer c.loadMu.Unlock()
	if v, ok := c.find(k); ok {
		return v, nil
	}

	v, err := load()
	if err != nil {
		return v, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[K]V{}
	}

	c.used += c.weight(v)
	for key, old := range c.entries {
		if c.used <= c.maxWeight {
			break
		}
		c.used -= c.weight(old)
		delete(c.entries, key)
	}
	c.entries[k] = v
	return v, nil
}

// versionKey identifies a version of a job in a cache.
type versionKey struct {
	job     uint32
	version uint64
}

// schedulesOf returns a function that returns the schedule of each version of a job, or nil if it has
// none. An unreadable schedule is logged and treated as none, so the job is not due until it is fixed.
func (s *Service) schedulesOf(v *state.View, job uint32, head *table.Head) func(version uint64) *schedule.Schedule {
	return func(version uint64) *schedule.Schedule {
		parse := func() (*schedule.Schedule, error) {
			stored := head.Rules.Schedule
			if version != head.Version {
				old, _, err := table.ReadVersion(v, job, version)
				if err != nil {
					return nil, err
				}
				stored = old.Schedule
			}
			return readSchedule(v, stored, head.Area, head.Name, timeOf(head.Created))
		}

		var parsed *schedule.Schedule
		var err error
		if len(head.Rules.Calendars) > 0 || v.IsDraft() { // not cached, because these can change
			parsed, err = parse()
		} else {
			parsed, err = s.schedules.get(versionKey{job, version}, parse)
		}
		if err != nil {
			s.log.Error("jobs: cannot read a schedule", "job", head.Area+"/"+head.Name, "version", version, "error", err)
		}
		return parsed
	}
}

// readSchedule parses a stored schedule. It returns nil if stored is empty.
func readSchedule(r state.Reader, stored []byte, area, job string, created time.Time) (*schedule.Schedule, error) {
	if len(stored) == 0 {
		return nil, nil
	}
	var input api.Schedule
	if err := json.Unmarshal(stored, &input); err != nil {
		return nil, errs.Damaged("the schedule of a job", "%s", err)
	}
	return parseSchedule(r, &input, area, job, created)
}

// parseSchedule compiles a schedule from its API form, with its calendars read from the state.
func parseSchedule(r state.Reader, input *api.Schedule, area, job string, created time.Time) (*schedule.Schedule, error) {
	spec := schedule.Spec{
		Cron: input.Cron, Quartz: input.Quartz, Every: time.Duration(input.Every), Anchor: created,
		At: input.At, AfterEnd: time.Duration(input.AfterEnd), Zone: input.Zone,
		Start: input.Start, End: input.End, Jitter: time.Duration(input.Jitter), Seed: seedOf(area, job),
	}
	if !input.Start.IsZero() {
		spec.Anchor = input.Start
	}
	var err error
	if spec.Exclude, err = readCalendars(r, "exclude", input.Exclude); err != nil {
		return nil, err
	}
	if spec.Include, err = readCalendars(r, "include", input.Include); err != nil {
		return nil, err
	}
	return schedule.Parse(spec)
}

// seedOf returns the text from which a job's ~ and jitter are derived.
func seedOf(area, job string) string { return area + "/" + job }

// readCalendars reads each calendar once, however often it is named.
func readCalendars(r state.Reader, field string, names []string) (days []schedule.Calendar, err error) {
	seen := map[string]bool{}
	for _, name := range names {
		if seen[name] {
			continue
		}
		seen[name] = true

		c, ok, err := table.ReadNamed[table.Calendar](r, table.Calendars, name)
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, errs.New(errs.NotFound, "%s: calendar %q not found", field, name).With(errs.Detail{Field: field, Value: name})
		}
		days = append(days, schedule.Calendar{Name: name, Days: c.Days})
	}
	return days, nil
}

// Preview returns the next due times of a schedule or a stored job, and a description in words.
func (s *Service) Preview(ctx context.Context, req *api.PreviewRequest) (*api.Preview, error) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	count := cmp.Or(req.Count, 10)
	if count < 0 || count > api.MaxPreview {
		return nil, errs.Invalid("count", req.Count, "1 to "+strconv.Itoa(api.MaxPreview))
	}
	area, created := api.AreaOf(req.Area), s.clock.Now()
	input := req.Schedule
	if job, ok := table.FindJob(view, area, req.Job); ok {
		head, _, _, err := table.ReadJob(view, job)
		if err != nil {
			return nil, err
		}
		created = timeOf(head.Created)
		if input == nil && len(head.Rules.Schedule) > 0 {
			input = new(api.Schedule)
			if err := json.Unmarshal(head.Rules.Schedule, input); err != nil {
				return nil, errs.Damaged("the schedule of a job", "%s", err)
			}
		}
	} else if input == nil && req.Job != "" {
		return nil, errs.New(errs.NotFound, "job \"%s/%s\" not found", area, req.Job).With(errs.Detail{Field: "job", Value: req.Job})
	}
	if input == nil {
		return nil, errs.New(errs.InvalidArgument, "schedule: specify a schedule, or a job that has one").With(errs.Detail{Field: "schedule"})
	}

	if err := checkNewCron(view, area, req.Job, input); err != nil {
		return nil, err
	}
	input.Cron = schedule.WithoutDays(input.Cron)
	parsed, err := parseSchedule(view, input, area, req.Job, created)
	if err != nil {
		return nil, err
	}
	from := req.From
	if from.IsZero() {
		from = s.clock.Now()
	}
	if input.AfterEnd != 0 {
		count = 1 // later times depend on the duration of the runs
	}
	return &api.Preview{
		Times:   dueTimesBetween(parsed, zoneOf(input), from, time.Time{}, count),
		Words:   parsed.Describe(req.Lang),
		Warning: scheduleWarning(input, from, req.Lang),
	}, nil
}

// dueTimesBetween returns up to limit due times strictly between after and before, in the given time
// zone. A zero before means no upper bound.
func dueTimesBetween(parsed *schedule.Schedule, zone *time.Location, after, before time.Time, limit int) []api.DueTime {
	times := []api.DueTime{}
	for len(times) < limit {
		next, ok := parsed.Next(after)
		if !ok || (!before.IsZero() && !next.At.Before(before)) {
			break
		}
		times = append(times, api.DueTime{At: next.At.In(zone), Moved: next.Moved})
		after = next.At
	}
	return times
}

// zoneOf returns the time zone of a schedule: UTC if there is none, or if this node doesn't know it.
func zoneOf(s *api.Schedule) *time.Location {
	if s != nil {
		if zone, err := schedule.LoadZone(s.Zone); err == nil {
			return zone
		}
	}
	return time.UTC
}

// zoneOfJob is zoneOf for a stored job, which may be deleted.
func zoneOfJob(v *state.View, job uint32) *time.Location {
	var stored api.Schedule
	if head, ok, _ := table.ReadHead(v, job); ok {
		_ = json.Unmarshal(head.Rules.Schedule, &stored)
	}
	return zoneOf(&stored)
}
