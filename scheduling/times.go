package scheduling

import (
	"context"
	"encoding/binary"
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

func readJobKey(key []byte) uint32 { return binary.BigEndian.Uint32(key) }

// cache keeps what was made of rows that never change. It drops any entry when it is full.
type cache[K comparable, V any] struct {
	most   int         // of all weights
	weight func(V) int // nil is 1 for each

	// making lets one value be made at a time. Compiling a job can take tens of megabytes, and all
	// shards of a run ask for it at once.
	making sync.Mutex

	mu   sync.Mutex
	all  map[K]V
	used int
}

func (c *cache[K, V]) weigh(v V) int {
	if c.weight == nil {
		return 1
	}
	return c.weight(v)
}

func (c *cache[K, V]) find(k K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.all[k]
	return v, ok
}

func (c *cache[K, V]) get(k K, make func() (V, error)) (V, error) {
	if v, ok := c.find(k); ok {
		return v, nil
	}

	c.making.Lock()
	defer c.making.Unlock()
	if v, ok := c.find(k); ok {
		return v, nil
	}

	v, err := make()
	if err != nil {
		return v, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[K]V{}
	}

	c.used += c.weigh(v)
	for key, old := range c.all {
		if c.used <= c.most {
			break
		}
		c.used -= c.weigh(old)
		delete(c.all, key)
	}
	c.all[k] = v
	return v, nil
}

// scheduleKey names a schedule that was parsed.
type scheduleKey struct {
	job     uint32
	version uint64
}

// schedulesOf gives the schedules of a job's versions. One that can't be read any more counts as
// none, and is logged: the job then waits for somebody to mend it.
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

		if len(head.Rules.Calendars) > 0 { // their days may change
			made, err := parse()
			s.logBadSchedule(head, version, err)
			return made
		}
		made, err := s.schedules.get(scheduleKey{job, version}, parse)
		s.logBadSchedule(head, version, err)
		return made
	}
}

func (s *Service) logBadSchedule(head *table.Head, version uint64, err error) {
	if err != nil {
		s.log.Error("jobs: cannot read a schedule", "job", head.Area+"/"+head.Name, "version", version, "error", err)
	}
}

// readSchedule parses a schedule as it is stored; none gives nil.
func readSchedule(r state.Reader, stored []byte, area, job string, created time.Time) (*schedule.Schedule, error) {
	if len(stored) == 0 {
		return nil, nil
	}
	var said api.Schedule
	if err := json.Unmarshal(stored, &said); err != nil {
		return nil, errs.Damaged("the schedule of a job", "%s", err)
	}
	return parseSchedule(r, &said, area, job, created)
}

// parseSchedule makes a schedule of what people said. Calendars are read from the state.
func parseSchedule(r state.Reader, said *api.Schedule, area, job string, created time.Time) (*schedule.Schedule, error) {
	spec := schedule.Spec{
		Cron: said.Cron, Every: time.Duration(said.Every), Anchor: created, At: said.At, AfterEnd: time.Duration(said.AfterEnd), Zone: said.Zone,
		Start: said.Start, End: said.End, Jitter: time.Duration(said.Jitter), Seed: area + "/" + job,
	}
	if !said.Start.IsZero() {
		spec.Anchor = said.Start
	}
	var err error
	if spec.Exclude, err = readCalendars(r, "exclude", said.Exclude); err != nil {
		return nil, err
	}
	if spec.Include, err = readCalendars(r, "include", said.Include); err != nil {
		return nil, err
	}
	return schedule.Parse(spec)
}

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

// Preview tells when a schedule is due.
func (s *Service) Preview(ctx context.Context, r *api.PreviewRequest) (*api.Preview, error) {
	view, err := s.view(ctx, true)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	count := r.Count
	if count == 0 {
		count = 10
	}
	if count < 0 || count > api.MaxPreview {
		return nil, errs.Invalid("count", r.Count, "1 to "+strconv.Itoa(api.MaxPreview))
	}
	area, created := api.AreaOf(r.Area), s.clock.Now()
	said := r.Schedule
	if job, ok := table.FindJob(view, area, r.Job); ok {
		head, _, _, err := table.ReadJob(view, job)
		if err != nil {
			return nil, err
		}
		created = timeOf(head.Created)
		if said == nil && len(head.Rules.Schedule) > 0 {
			said = new(api.Schedule)
			if err := json.Unmarshal(head.Rules.Schedule, said); err != nil {
				return nil, errs.Damaged("the schedule of a job", "%s", err)
			}
		}
	}
	if _, there := table.FindJob(view, area, r.Job); said == nil && r.Job != "" && !there {
		return nil, errs.New(errs.NotFound, "job \"%s/%s\" not found", area, r.Job).With(errs.Detail{Field: "job", Value: r.Job})
	}
	if said == nil {
		return nil, errs.New(errs.InvalidArgument, "schedule: specify a schedule, or a job that has one").With(errs.Detail{Field: "schedule"})
	}

	parsed, err := parseSchedule(view, said, area, r.Job, created)
	if err != nil {
		return nil, err
	}
	from := r.From
	if from.IsZero() {
		from = s.clock.Now()
	}
	preview := &api.Preview{Times: timesFrom(parsed, said, from, time.Time{}, count), Words: parsed.Describe(r.Lang)}
	return preview, nil
}

// timesFrom gives due times after one and before another, in the zone of the schedule.
func timesFrom(parsed *schedule.Schedule, said *api.Schedule, after, before time.Time, most int) []api.DueTime {
	zone, err := time.LoadLocation(said.Zone)
	if err != nil {
		zone = time.UTC
	}
	if said.AfterEnd != 0 {
		most = min(most, 1) // the others depend on how long it runs
	}
	times := []api.DueTime{}
	for len(times) < most {
		next, ok := parsed.Next(after)
		if !ok || !before.IsZero() && !next.At.Before(before) {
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
