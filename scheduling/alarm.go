package scheduling

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/sealed"
	"nekoq/internal/share"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/alerts/engine"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

const (
	maxNoticesInFlight   = 16
	maxNoticeAttempts    = 6 // They span about two minutes.
	missingCheckInterval = time.Minute
)

// alerter sends the alerts of jobs, and checks their rules.
//
// An alarm is the rule of a job alert. Appliers store a notice when a run fails, is late or is skipped,
// and when its job recovers. Only the lack of a successful run has to be found by evaluation.
type alerter struct {
	replica  replica.Replica
	engine   *engine.Engine
	silences Silences
	keys     *seal.Keyring
	clock    clock.Clock
	log      *slog.Logger
	areas    *topAreas

	inFlight    share.Counter // notices, by top area
	undelivered undelivered   // also has the email of jobs
	deferred    deferredAlerts
}

// run evaluates alarms and delivers notices, for one term of leadership.
func (al *alerter) run(ctx context.Context, _ uint64) {
	notices := al.newNoticeSource()
	defer notices.outbox.close()
	defer al.deferred.retrying.Wait()

	al.engine.Run(ctx, engine.Source{
		Evaluate:     al.evaluate,
		InitialDelay: missingCheckInterval,
		Interval:     missingCheckInterval,
		Pending:      notices.pending,
		PendingTopic: table.TopicWork,
	})
}

// evaluate is never idle, because no event announces a new alarm.
func (al *alerter) evaluate(ctx context.Context) (idle bool) {
	al.reportMissingJobs(ctx)
	al.remind(ctx)
	return false
}

// noticeSource supplies the engine with notices during one term.
type noticeSource struct {
	*alerter
	outbox *outbox
	newest uint64 // the last notice that was added to outbox
}

func (al *alerter) newNoticeSource() *noticeSource {
	return &noticeSource{alerter: al, outbox: newOutbox(maxNoticesInFlight, &al.inFlight)}
}

// startNotices returns the notices that may be sent now.
func (src *noticeSource) startNotices(v *state.View, busy map[uint64]bool) (numbers []uint64, notices []table.Notice, err error) {
	src.outbox.requeueIdle(busy)
	err = table.EachNotice(v, src.newest, func(number uint64, n *table.Notice) {
		src.outbox.add(number, src.areas.of(n.Area))
		src.newest = number
	})
	if err != nil {
		return nil, nil, err
	}

	for number, ok := src.outbox.start(); ok; number, ok = src.outbox.start() {
		notice, exists, err := table.ReadNotice(v, number)
		if err != nil {
			return nil, nil, err
		}
		if !exists {
			src.outbox.finish(number)
			continue
		}
		numbers = append(numbers, number)
		notices = append(notices, notice)
	}
	return numbers, notices, nil
}

// pending returns the next notices, each with a delivery for every alarm that it matches. Each notice is its
// own queue, so notices are sent concurrently and may arrive out of order.
func (src *noticeSource) pending(v *state.View, busy map[uint64]bool) ([]engine.Batch, error) {
	numbers, notices, err := src.startNotices(v, busy)
	if err != nil || len(notices) == 0 {
		return nil, err
	}

	var alarms []table.Alarm
	if err := table.EachNamed(v, table.Alarms, func(a *table.Alarm) { alarms = append(alarms, *a) }); err != nil {
		return nil, err
	}

	isSilenced, err := src.silences(v, src.clock.Now())
	if err != nil {
		return nil, err
	}

	batches := make([]engine.Batch, len(notices))
	for i, n := range notices {
		if batches[i], err = src.noticeBatch(v, alarms, numbers[i], &n, isSilenced(n.Area, n.Name)); err != nil {
			return nil, err
		}
	}
	return batches, nil
}

func (al *alerter) noticeBatch(v *state.View, alarms []table.Alarm, number uint64, n *table.Notice, silenced bool) (engine.Batch, error) {
	sent := &table.Sent{Numbers: []uint64{number}, Withheld: silenced}
	batch := engine.Batch{
		Queue: number,
		Done:  func(ctx context.Context) error { return submit(ctx, al.replica, table.KindSent, sent) },
	}

	for i := range alarms {
		a := &alarms[i]
		if !matchesNotice(a, n) {
			continue
		}
		sent.Alarms = append(sent.Alarms, a.Name)

		withheld, err := isWithheld(v, a, n, silenced)
		if err != nil {
			return batch, err
		}
		if !withheld {
			batch.Deliveries = append(batch.Deliveries, al.noticeDelivery(a, describeNotice(v, a, number, n)))
		}
	}
	return batch, nil
}

func notificationOf(notice *api.Notice) notify.Notification {
	id := "alarm-" + notice.Alarm + "-" + strconv.FormatUint(notice.Number, 10)
	body, _ := json.Marshal(notice)

	job, label := notice.Area+"/"+notice.Job, notice.Code
	if notice.Code == "well" {
		label = "recovered"
	} else if notice.Reminder > 0 {
		label = "still " + label
	}
	return notify.Notification{
		ID: id, RoutingKey: notice.Code, Body: body, Time: notice.Time,
		Subject: fmt.Sprintf("[%s] %s: job %s", label, notice.Alarm, job),
		Text:    fmt.Sprintf("%s\n\nJob: %s\nRun: %s\n", notice.Text, job, notice.Run),
	}
}

func (al *alerter) noticeDelivery(a *table.Alarm, notice *api.Notice) engine.Delivery {
	to := alarmDestination(a)
	notification := notificationOf(notice)
	notification.RuleSaved = time.Unix(0, a.Stamp.Time)

	return engine.Delivery{
		Notification: notification,
		Receiver:     func(context.Context) (*engine.Receiver, error) { return al.receiverOf(a), nil },
		OnSuccess:    func() { al.undelivered.forget(to) },
		OnFailure:    func(f engine.Failure) (retry bool) { return al.onFailure(to, notice, f) },
		Defer: func(ctx context.Context, recipient string, _ error) error {
			return al.deferRecipient(ctx, destination{subject: to.subject, source: to.source, recipient: recipient}, notice)
		},
	}
}

func (al *alerter) onFailure(to destination, notice *api.Notice, f engine.Failure) (retry bool) {
	retry = f.Attempts < maxNoticeAttempts && !f.Permanent && !errs.Has(f.Err, errs.Forbidden)
	al.undelivered.failed(to, deliveryFailure{at: al.clock.Now(), cause: f.Err, isLost: !retry})
	if !retry {
		al.log.Error("jobs: failed to send an alert", "alarm", notice.Alarm, "job", notice.Area+"/"+notice.Job, "notice", notice.Text, "error", f.Err)
	}
	return retry
}

// describeNotice returns the body of a notification, with its times in the job's time zone.
func describeNotice(v *state.View, a *table.Alarm, number uint64, n *table.Notice) *api.Notice {
	zone := zoneOfJob(v, n.Job)
	notice := &api.Notice{
		Code: "well", Area: n.Area, Job: n.Name, Time: timeOf(n.Time).In(zone),
		Text: table.DisplayReason(strings.TrimSpace(n.Text)), Alarm: a.Name, Number: number, Reminder: n.Reminder,
	}

	for i, code := range troubleCodes {
		if !n.Recovered && n.Trouble == 1<<i {
			notice.Code = code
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

// checkOwner returns an error unless the owner of an alarm could set it now.
func (al *alerter) checkOwner(a *table.Alarm) error {
	return al.engine.CheckOwner(al.receiverOf(a))
}

func (al *alerter) receiverOf(a *table.Alarm) *engine.Receiver {
	return &engine.Receiver{
		Owner:   a.EffectiveOwner(),
		Needs:   api.SetAlarm.Needs(&api.Alarm{Alarm: a.Name, Area: a.Area, Topic: a.Topic}),
		Decrypt: func() (notify.Destination, error) { return al.alarmDestination(a) },
	}
}

func (al *alerter) alarmDestination(a *table.Alarm) (notify.Destination, error) {
	if a.URL == "" {
		return notify.Destination{Topic: a.Topic, Email: a.Email}, nil
	}
	url, urlErr := sealed.Open(al.keys, alarmURLPurpose(a.Name), a.URL)
	secret, secretErr := al.keys.OpenText(alarmPurpose(a.Name), a.Secret)
	if err := cmp.Or(urlErr, secretErr); err != nil {
		return notify.Destination{}, err
	}
	keys, err := signingKeys(secret)
	return notify.Destination{URL: url, Keys: keys}, err
}

// publishNotice sends the notification of an alarm whose destination is a topic.
func (o Outside) publishNotice(ctx context.Context, topic string, n notify.Notification) error {
	if o.Publish == nil {
		return errs.New(errs.ServiceOff, "messaging is disabled on this node (services.mq)")
	}
	return o.Publish(ctx, &Message{Topic: topic, Key: n.RoutingKey, ID: n.ID, Content: n.Body})
}
