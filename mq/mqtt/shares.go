package mqtt

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/console"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// A survey is reused for minSurveyAge, and for surveyAgeFactor times as long as it took.
	minSurveyAge    = 100 * time.Millisecond
	surveyAgeFactor = 20
)

// survey is what the users have of the sessions and the backlogs. It names users only near a limit.
type survey struct {
	sessions, backlogs              share.Usage
	largeBySessions, largeByBacklog []string
	validUntil                      time.Time
}

// surveyor counts the sessions of each user in the background, so that no command waits for that.
type surveyor struct {
	service *Service
	ctx     context.Context
	cancel  context.CancelFunc

	latest   atomic.Pointer[survey]
	counting sync.Mutex
}

func newSurveyor(s *Service) *surveyor {
	v := &surveyor{service: s}
	v.ctx, v.cancel = context.WithCancel(context.Background())
	v.latest.Store(&survey{})
	return v
}

// recent returns the latest survey, and starts another if that is old.
func (v *surveyor) recent() *survey {
	latest := v.latest.Load()
	if time.Now().After(latest.validUntil) && v.counting.TryLock() {
		go func() {
			defer v.counting.Unlock()
			v.refresh()
		}()
	}
	return latest
}

// current is like recent, but waits for the new survey.
func (v *surveyor) current() *survey {
	v.counting.Lock()
	defer v.counting.Unlock()

	if time.Now().After(v.latest.Load().validUntil) {
		v.refresh()
	}
	return v.latest.Load()
}

// stop waits for a survey in progress.
func (v *surveyor) stop() {
	v.cancel()
	v.current()
}

func (v *surveyor) refresh() {
	if v.ctx.Err() != nil {
		return
	}

	start := time.Now()
	next := &survey{}
	err := v.service.read(v.ctx, replica.Stale, func(view *state.View) error { return next.take(view, v.service.cfg.TotalBacklogBytes) })
	if err != nil { // the node is starting or stopping, or cut off
		*next = *v.latest.Load()
	}

	next.validUntil = time.Now().Add(max(minSurveyAge, surveyAgeFactor*time.Since(start)))
	v.latest.Store(next)
}

func (s *survey) take(view *state.View, maxBacklogBytes int64) error {
	totals, err := mqtttable.ReadTotals(view)
	if err != nil {
		return err
	}

	var sessions, backlogs map[string]int64
	if share.NearlyReached(mqtttable.MaxSessions, int64(totals.Sessions)) || share.NearlyReached(maxBacklogBytes, int64(totals.Bytes)) {
		if sessions, backlogs, err = countByUser(view); err != nil {
			return err
		}
	}

	s.sessions = share.Measure(share.Limit{Max: mqtttable.MaxSessions, Holders: share.User}, sessions)
	s.sessions.Used = int64(totals.Sessions)
	s.largeBySessions, _ = largeUsers(mqtttable.MaxSessions, sessions)

	// The total of the backlogs is no hard limit, so the room beyond it is measured by what the small users have.
	s.backlogs = share.Measure(share.Limit{Max: maxBacklogBytes, Holders: share.User, InBytes: true}, backlogs)
	s.backlogs.Used = int64(totals.Bytes)
	if large, ofOthers := largeUsers(maxBacklogBytes, backlogs); maxBacklogBytes+ofOthers <= share.Ceiling(maxBacklogBytes) {
		s.largeByBacklog = large
	}
	return nil
}

// countByUser returns the number of each user's sessions, and the size of their backlogs.
func countByUser(view *state.View) (sessions, backlogs map[string]int64, err error) {
	sessions = map[string]int64{}
	backlogs = map[string]int64{}
	scanErr := statetable.Scan(view, mqtttable.Sessions, nil, nil, func(_ []byte, row mqtttable.Session) bool {
		if row.Backlog == 0 {
			return true
		}

		var backlog mqtttable.Backlog
		backlog, err = mqtttable.ReadBacklog(view, row.Backlog)
		sessions[row.Owner]++
		backlogs[row.Owner] += int64(backlog.Cost())
		return err == nil
	})
	return sessions, backlogs, cmp.Or(scanErr, err)
}

// largeUsers returns the users who are not small holders of a limit, and what the others have together.
func largeUsers(limit int64, holdings map[string]int64) (large []string, ofOthers int64) {
	for _, user := range slices.Sorted(maps.Keys(holdings)) {
		if share.IsSmall(limit, holdings[user]) {
			ofOthers += holdings[user]
		} else {
			large = append(large, user)
		}
	}
	return large, ofOthers
}

// shares returns what a command tells the appliers about the limits of the whole cluster.
func (s *Service) shares() mqtttable.Shares {
	users := s.surveyor.recent()
	return mqtttable.Shares{
		RetainedBytes: uint64(s.cfg.TotalRetainedBytes), LargeBySessions: users.largeBySessions, LargeByBacklog: users.largeByBacklog,
	}
}

// limitRules returns the warnings of the limits that all clients share.
func (s *Service) limitRules() []console.Rule {
	return []console.Rule{
		console.SharedLimit{
			Name: "mq.mqtt.total_retained_bytes", Items: "retained MQTT messages", Link: "/portal/messages/mqtt?show=retained",
			Remedy: "Delete some with nekoq mq mqtt delete-retained --filter, or raise mq.mqtt.total_retained_bytes",
			Usage:  s.retainedUsage,
		}.Rule(),
		console.SharedLimit{
			Name: "mq.mqtt.total_backlog_bytes", Items: "MQTT backlogs", Link: "/portal/messages/mqtt?state=offline",
			Remedy: "Reconnect the subscribers, delete their sessions, or raise mq.mqtt.total_backlog_bytes",
			Usage:  func(context.Context) share.Usage { return s.surveyor.current().backlogs },
		}.Rule(),
		console.SharedLimit{
			Name: "mqtt_sessions", Items: "MQTT sessions", Link: "/portal/messages/mqtt?state=offline",
			Remedy: "Delete unused sessions, and let clients keep their client IDs or use a session expiry",
			Usage:  func(context.Context) share.Usage { return s.surveyor.current().sessions },
		}.Rule(),
	}
}
