package numgen

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/statetable"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// clockBehindWarnSeconds is how far the clock must be behind the latest ID's timestamp to raise a warning.
const clockBehindWarnSeconds = 5

// Rules returns the service's checks for the console's list of problems that need attention.
func (s *Service) Rules() []console.Rule {
	generators := console.SharedLimit{
		Name: "numgen.max_generators", Items: "ID generators", Link: "/portal/ids",
		Remedy: "Stop the program that uses ever new names and delete its generators, or raise numgen.max_generators",
		Usage: s.usageOf(func(v *state.View) (share.Usage, error) {
			return table.GeneratorUsage(v, int64(s.cfg.Load().MaxGenerators))
		}),
	}
	return []console.Rule{
		{Code: "clock_behind_ids", Judge: s.checkClock},
		{Code: "ids_ahead_of_restore", Judge: s.checkRestoredCopy},
		{Code: "ids_run_out", Judge: (&endingLayouts{service: s}).judge},
		{Code: "ids_waiting", Judge: s.checkWaits},
		generators.Rule(),
		s.workerRule(idgen.DefaultSnowflake().WorkerBits),
		s.workerRule(idgen.WideWorkerBits),
	}
}

// workerRule returns the warning for the worker numbers of the layouts with width worker bits.
func (s *Service) workerRule(width uint) console.Rule {
	from, to := idgen.WorkerRange(width)
	return console.SharedLimit{
		Name: fmt.Sprintf("worker numbers %d to %d", from, to-1), Items: "leased worker numbers", Link: "/portal/ids",
		Remedy: "Stop the program that leases too many; its leases end after numgen.worker_ttl",
		Usage:  s.usageOf(func(v *state.View) (share.Usage, error) { return table.WorkerUsage(v, from, to) }),
	}.Rule()
}

// usageOf applies measure to this node's state. A state that cannot be read gives no warning.
func (s *Service) usageOf(measure func(*state.View) (share.Usage, error)) func(context.Context) share.Usage {
	return func(ctx context.Context) (usage share.Usage) {
		err := replica.WithView(ctx, s.replica, replica.Stale, func(v *state.View) (err error) {
			usage, err = measure(v)
			return err
		})
		if err != nil {
			return share.Usage{}
		}
		return usage
	}
}

func (s *Service) checkClock(context.Context) []console.Notice {
	_, _, behind := s.workerStats()
	if behind < clockBehindWarnSeconds {
		return nil
	}
	return []console.Notice{{
		Code: "clock_behind_ids", Severity: console.Warn, Subject: s.replica.NodeID(),
		Text: fmt.Sprintf("The clock of node %s is %.0f seconds behind its last ID, so requests for time-based IDs may be rejected",
			s.replica.NodeID(), behind),
		Remedy: "If the clock is wrong, synchronise it with NTP. If it was corrected, the next request takes another worker number",
		Link:   "/portal/ids",
	}}
}

// trialPeriod is how long after its restore a copy may well be discarded for another.
const trialPeriod = 24 * time.Hour

// checkRestoredCopy names the generators whose numbers another restore would repeat. If the copy uploads no
// backups, only its operator can carry that over.
func (s *Service) checkRestoredCopy(ctx context.Context) []console.Notice {
	now := s.clock.Now()
	var names []string
	err := replica.WithView(ctx, s.replica, replica.Stale, func(v *state.View) error {
		isOnTrial := !s.uploadsBackups && now.Sub(table.RestoredAt(v)) < trialPeriod
		if !isOnTrial && state.SiteOf(v).Mode != state.SiteHeld {
			return nil
		}

		overtakings, err := table.Overtakings(v, now)
		for _, o := range overtakings {
			names = append(names, fmt.Sprintf("%s (%d)", o.Name, o.Next))
		}
		return err
	})
	if err != nil || len(names) == 0 {
		return nil
	}

	return []console.Notice{{
		Code: "ids_ahead_of_restore", Severity: console.Warn, Subject: "ID generators",
		Text: "This restored copy has issued IDs so fast that another restore of the same backup would repeat them. " +
			"These generators have reached: " + statetable.Abridge(names),
		Remedy: "If you keep the copy, back it up. Otherwise wait until this notice has ended, " +
			"or set these generators above those numbers after the next restore",
		Link: "/portal/ids",
	}}
}

// maxGeneratorNotices limits the notices of one code that each name a generator.
const maxGeneratorNotices = 20

// checkWaits names the generators that issue nothing until somebody sets them.
func (s *Service) checkWaits(ctx context.Context) (notices []console.Notice) {
	var waits []table.Wait
	err := replica.WithView(ctx, s.replica, replica.Stale, func(v *state.View) (err error) {
		waits, err = table.Waits(v, s.clock.Now(), maxGeneratorNotices)
		return err
	})
	if err != nil {
		return nil
	}

	for _, w := range waits {
		remedy := "Look up the highest number in use, and set the generator's next number above it"
		if w.IsSegment {
			remedy += ". Before that, " + table.StopLocalClients
		}
		notices = append(notices, console.Notice{
			Code: "ids_waiting", Severity: console.Bad, Subject: w.Name,
			Text:   "ID generator " + w.Name + " " + w.Reason(),
			Remedy: remedy,
			Link:   console.Link("ids", "generators/"+w.Name),
			Source: auth.Resource{Service: "numgen", Kind: "generator", Name: w.Name},
		})
	}
	return notices
}

const (
	// layoutNoticeYears is how long before its end a generator needs attention. Until then, only reading it warns.
	layoutNoticeYears = 2
	// layoutScanInterval is the time between two scans of all generators.
	layoutScanInterval = time.Minute
)

// endingLayouts reports the generators whose time bits run out soon.
type endingLayouts struct {
	service *Service

	mu      sync.Mutex
	scanned time.Time
	notices []console.Notice
}

func (e *endingLayouts) judge(ctx context.Context) []console.Notice {
	e.mu.Lock()
	defer e.mu.Unlock()

	now := e.service.clock.Now()
	if now.Sub(e.scanned).Abs() < layoutScanInterval {
		return slices.Clone(e.notices)
	}

	var notices []console.Notice
	err := replica.WithView(ctx, e.service.replica, replica.Stale, func(v *state.View) error {
		return table.List(v, "", "", func(g table.Generator) bool {
			if day, ends := endsBefore(new(toAPIGenerator(g)), now.AddDate(layoutNoticeYears, 0, 0)); ends {
				notices = append(notices, endingNotice(g.Name, day))
			}
			return len(notices) < maxGeneratorNotices
		})
	})
	if err == nil {
		e.scanned = now
		e.notices = notices
	}
	return slices.Clone(e.notices)
}

func endingNotice(name, day string) console.Notice {
	return console.Notice{
		Code: "ids_run_out", Severity: console.Warn, Subject: name,
		Text:   fmt.Sprintf("The time bits of ID generator %s end on %s, and it issues no IDs after that", name, day),
		Remedy: "Move its users to a generator that lasts longer, and then delete it",
		Link:   "/portal/ids",
		Source: auth.Resource{Service: "numgen", Kind: "generator", Name: name},
	}
}
