package scheduling

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/statetable"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	codeDeliveryFailing = "alert_delivery_failing"

	// undeliveredPeriod is how long a failed delivery is reported, unless a later one succeeds.
	undeliveredPeriod = 24 * time.Hour
	// maxUndelivered limits the notices, because a mail server that is down affects every job.
	maxUndelivered = 20
)

// undelivered remembers the destinations of job alerts and job email whose last delivery on this node has failed.
// The zero value is ready, and safe for concurrent use.
type undelivered struct {
	mu       sync.Mutex
	failures map[destination]deliveryFailure
}

// destination is that of a job alert or of a job's email.
type destination struct {
	subject   string // such as "job alert ops"
	recipient string // set for email that is retried apart from that of the other recipients
	source    auth.Resource
}

func alarmDestination(a *table.Alarm) destination {
	return destination{subject: "job alert " + a.Name, source: auth.Resource{Service: "scheduling", Kind: "alarm", Name: a.Name}}
}

type deliveryFailure struct {
	at     time.Time
	cause  error
	isLost bool
}

func (u *undelivered) failed(to destination, f deliveryFailure) {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.failures == nil {
		u.failures = map[destination]deliveryFailure{}
	}
	u.expire(f.at)
	u.failures[to] = f
}

func (u *undelivered) forget(to destination) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.failures, to)
}

func (u *undelivered) expire(now time.Time) {
	maps.DeleteFunc(u.failures, func(_ destination, f deliveryFailure) bool { return now.Sub(f.at).Abs() > undeliveredPeriod })
}

func (s *Service) undeliveredNotices(context.Context) (notices []console.Notice) {
	u := &s.alerts.undelivered
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expire(s.clock.Now())

	// Losses come first, because only one notice of a subject is shown.
	var lost, delayed []console.Notice
	for to, f := range u.failures {
		list, predicate := &delayed, "cannot deliver its notifications"
		if f.isLost {
			list, predicate = &lost, "has lost a notification"
		}
		*list = append(*list, console.Notice{
			Code: codeDeliveryFailing, Severity: console.Warn, Subject: to.subject, Source: to.source, Link: "/portal/jobs",
			Text:   fmt.Sprintf("The %s %s: %.300s", to.subject, predicate, f.cause),
			Remedy: "Fix the recipients, the endpoint, the topic or the SMTP settings",
		})
	}

	byText := func(a, b console.Notice) int { return strings.Compare(a.Text, b.Text) }
	slices.SortFunc(lost, byText)
	slices.SortFunc(delayed, byText)
	notices = slices.Concat(lost, delayed)
	return notices[:min(len(notices), maxUndelivered)]
}

// unboundTopicNotices reports the job alerts whose topic accepts their notifications, and passes them to no queue.
func (s *Service) unboundTopicNotices(ctx context.Context) (notices []console.Notice) {
	if s.outside.DropsMessages == nil {
		return nil
	}

	_ = replica.WithView(ctx, s.replica, replica.Stale, func(view *state.View) error { // it fails only while the node stops
		return statetable.Each(view, table.Alarms, nil, nil, func(a *table.Alarm) {
			if a.Topic == "" || !s.outside.DropsMessages(ctx, a.Topic) {
				return
			}
			to := alarmDestination(a)
			notices = append(notices, console.Notice{
				Code: codeDeliveryFailing, Severity: console.Warn, Subject: to.subject, Source: to.source, Link: "/portal/jobs",
				Text:   "The " + to.subject + " loses its notifications, because no queue is bound to the topic " + a.Topic,
				Remedy: "Bind a queue to the topic, or change the alert's destination",
			})
		})
	})
	return notices
}
