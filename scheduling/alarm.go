package scheduling

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/alerts/engine"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/state"
)

const (
	maxNoticesInFlight   = 16
	maxNoticeAttempts    = 6 // They span about two minutes.
	missingCheckInterval = time.Minute
)

// runAlerts runs the alert engine on the job alerts, for one term of leadership.
//
// An alarm is the rule of a job alert. Appliers store a notice when a run fails, is late or is skipped,
// and when its job recovers. Only the lack of a successful run has to be found by evaluation.
func (s *Service) runAlerts(ctx context.Context, _ uint64) {
	s.alerts.Run(ctx, engine.Source{
		Evaluate: s.reportMissingJobs, InitialDelay: missingCheckInterval, Interval: missingCheckInterval,
		Pending: s.pendingNotices, PendingTopic: table.TopicWork,
	})
}

// pendingNotices returns the oldest notices, each with a delivery for every alarm that it matches. Each
// notice is its own queue, so notices are sent concurrently and may arrive out of order.
func (s *Service) pendingNotices(v *state.View, busy map[uint64]bool) ([]engine.Batch, error) {
	free := maxNoticesInFlight - len(busy)
	if free == 0 {
		return nil, nil
	}

	// Notices start in order, so all notices that precede the newest busy one have started.
	var newest uint64
	for number := range busy {
		newest = max(newest, number)
	}
	numbers, notices, err := table.ReadNotices(v, newest, free)
	if err != nil || len(notices) == 0 {
		return nil, err
	}

	var alarms []table.Alarm
	if err := table.EachNamed(v, table.Alarms, func(a *table.Alarm) { alarms = append(alarms, *a) }); err != nil {
		return nil, err
	}

	batches := make([]engine.Batch, len(notices))
	for i, number := range numbers {
		batches[i] = s.noticeBatch(v, alarms, number, &notices[i])
	}
	return batches, nil
}

func (s *Service) noticeBatch(v *state.View, alarms []table.Alarm, number uint64, n *table.Notice) engine.Batch {
	batch := engine.Batch{Queue: number, Done: func(ctx context.Context) error {
		return s.submit(ctx, table.KindSent, &table.Sent{Numbers: []uint64{number}})
	}}
	for i := range alarms {
		if a := &alarms[i]; matchesNotice(a, n) {
			batch.Deliveries = append(batch.Deliveries, s.noticeDelivery(a, describeNotice(v, a, number, n)))
		}
	}
	return batch
}

func (s *Service) noticeDelivery(a *table.Alarm, notice *api.Notice) engine.Delivery {
	id := "alarm-" + a.Name + "-" + strconv.FormatUint(notice.Number, 10)
	body, _ := json.Marshal(notice)

	return engine.Delivery{
		Notification: notify.Notification{ID: id, RoutingKey: notice.Code, Body: body},
		Receiver:     func(context.Context) (*engine.Receiver, error) { return s.alarmReceiver(a), nil },
		OnFailure: func(f engine.Failure) (retry bool) {
			// A forbidden delivery is not retried, because the other alarms of its notice wait behind it.
			if f.Attempts < maxNoticeAttempts && !errs.Has(f.Err, errs.Forbidden) {
				return true
			}
			s.log.Error("jobs: failed to send an alert", "alarm", a.Name, "job", notice.Area+"/"+notice.Job, "notice", notice.Text, "error", f.Err)
			return false
		},
	}
}

// describeNotice returns the body of a notification, with its times in the job's time zone.
func describeNotice(v *state.View, a *table.Alarm, number uint64, n *table.Notice) *api.Notice {
	zone := zoneOfJob(v, n.Job)
	notice := &api.Notice{
		Code: "well", Area: n.Area, Job: n.Name, Time: timeOf(n.Time).In(zone),
		Text: table.DisplayReason(strings.TrimSpace(n.Text)), Alarm: a.Name, Number: number,
	}

	for _, t := range troubleCodes {
		if !n.Recovered && n.Trouble == t.bit {
			notice.Code = t.code
		}
	}
	if n.Run > 0 {
		notice.Run = formatRunID(table.RunKey{Job: n.Job, Run: n.Run}, false /* isPart */)
	}
	if n.Due > 0 {
		notice.Due = timeOf(n.Due).In(zone)
	}
	return notice
}

func (s *Service) alarmReceiver(a *table.Alarm) *engine.Receiver {
	return &engine.Receiver{
		Owner:   a.EffectiveOwner(),
		Needs:   api.SetAlarm.Needs(&api.Alarm{Alarm: a.Name, Area: a.Area, Topic: a.Topic}),
		Decrypt: func() (notify.Destination, error) { return s.alarmDestination(a) },
	}
}

func (s *Service) alarmDestination(a *table.Alarm) (notify.Destination, error) {
	if a.URL == "" {
		return notify.Destination{Topic: a.Topic}, nil
	}
	secret, err := s.keys.OpenText(alarmPurpose(a.Name), a.Secret)
	if err != nil {
		return notify.Destination{}, err
	}
	keys, err := signingKeys(secret)
	return notify.Destination{URL: a.URL, Keys: keys}, err
}

func (s *Service) publishNotice(ctx context.Context, topic string, n notify.Notification) error {
	if s.outside.Publish == nil {
		return errs.New(errs.ServiceOff, "messaging is disabled on this node (services.mq)")
	}
	return s.outside.Publish(ctx, &Message{Topic: topic, Key: n.RoutingKey, ID: n.ID, Content: n.Body})
}
