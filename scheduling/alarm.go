package scheduling

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/state"
	"nekoq/services/watch"
)

const (
	noticesAtOnce = 16
	noticeTries   = 6 // with pauses that grow to some minutes
	silenceEvery  = time.Minute
)

// leadAlarms sends notices while this node leads. What can't be sent after some tries is given
// up, and logged.
func (s *Service) leadAlarms(ctx context.Context, _ uint64) {
	news := watch.Follow(s.events, watch.Filter{Topic: table.TopicWork}, 1)
	defer news.Close()
	var looking sync.WaitGroup
	defer looking.Wait()
	looking.Go(func() { s.watchSilence(ctx) })

	after := uint64(0)
	free := make(chan struct{}, noticesAtOnce)
	for ctx.Err() == nil {
		var numbers []uint64
		var notices []table.Notice
		var alarms []table.Alarm
		err := s.withView(ctx, func(v *state.View) (err error) {
			if numbers, notices, err = table.ReadNotices(v, after, 100); err != nil || len(notices) == 0 {
				return err
			}
			return table.EachNamed(v, table.Alarms, func(a *table.Alarm) { alarms = append(alarms, *a) })
		})
		if err != nil || len(notices) == 0 {
			if _, _, err := news.Next(ctx); err != nil {
				return
			}
			continue
		}
		for i := range notices {
			select {
			case free <- struct{}{}:
			case <-ctx.Done():
				return
			}
			looking.Go(func() {
				defer func() { <-free }()
				s.sendNotice(ctx, alarms, numbers[i], &notices[i])
			})
		}
		after = numbers[len(numbers)-1]
	}
}

// sendNotice tells all alarms that it is for, and then forgets it.
func (s *Service) sendNotice(ctx context.Context, alarms []table.Alarm, number uint64, n *table.Notice) {
	for i := range alarms {
		if a := &alarms[i]; concerns(a, n) {
			s.tell(ctx, a, number, n)
		}
	}
	for ctx.Err() == nil {
		if err := s.submit(ctx, table.KindSent, &table.Sent{Numbers: []uint64{number}}); err == nil {
			return
		}
		s.sleep(ctx, retryPause)
	}
}

// concerns tells whether an alarm is for a notice. It tells of failures once, when there are as
// many as it waits for.
func concerns(a *table.Alarm, n *table.Notice) bool {
	on := a.On
	if on == 0 {
		on = 0xff
	}
	if a.Area != "" && a.Area != n.Area || !hasLabels(n.Labels, a.Labels) {
		return false
	}
	if n.Well {
		told := n.Trouble & on
		if n.Failures < a.Failures {
			told &^= table.TroubleFailed
		}
		return told != 0
	}
	return n.Trouble&on != 0 && (n.Trouble != table.TroubleFailed || n.Failures == a.Failures)
}

func (s *Service) tell(ctx context.Context, a *table.Alarm, number uint64, n *table.Notice) {
	zone := s.zoneOfJob(ctx, n.Job)
	notice := api.Notice{Code: "well", Area: n.Area, Job: n.Name, Time: timeOf(n.Time).In(zone), Text: table.DisplayReason(strings.TrimSpace(n.Text)), Alarm: a.Name, Number: number}
	for _, t := range troubles {
		if !n.Well && n.Trouble == t.bit {
			notice.Code = t.code
		}
	}
	if n.Run > 0 {
		notice.Run = formatRun(table.RunKey{Job: n.Job, Run: n.Run}, false)
	}
	if n.Due > 0 {
		notice.Due = timeOf(n.Due).In(zone)
	}
	body, _ := json.Marshal(&notice)

	sender := notify.Sender{Transport: s.transport, Publish: s.publishNotice, Clock: s.clock}
	err := sender.Retry(ctx, func() error {
		if err := s.checkAlarmOwner(a); err != nil {
			return err
		}
		to, err := s.alarmDestination(a)
		if err != nil {
			return err
		}
		return sender.Send(ctx, to, notify.Notification{ID: noticeID(a.Name, number), RoutingKey: notice.Code, Body: body})
	}, func(attempts int, err error) bool {
		return attempts < noticeTries && !errs.Has(err, errs.Forbidden) // a blocked alert must not delay the others
	})
	if err != nil && ctx.Err() == nil {
		s.log.Error("jobs: failed to send an alert", "alarm", a.Name, "job", n.Area+"/"+n.Name, "notice", notice.Text, "error", err)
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

// watchSilence finds jobs whose runs have not succeeded for too long.
func (s *Service) watchSilence(ctx context.Context) {
	for {
		s.sleep(ctx, silenceEvery)
		if ctx.Err() != nil {
			return
		}

		missing := table.Missing{}
		now := millis(s.clock.Now())
		err := s.withView(ctx, func(v *state.View) error {
			var alarms []table.Alarm
			err := table.EachNamed(v, table.Alarms, func(a *table.Alarm) {
				if a.Silence > 0 && (a.On == 0 || a.On&table.TroubleMissing != 0) {
					alarms = append(alarms, *a)
				}
			})
			if err != nil || len(alarms) == 0 {
				return err
			}

			return eachJob(v, &api.Choice{}, nil, func(_ []byte, job uint32, head *table.Head, plan *table.Plan) bool {
				for i := range alarms {
					a := &alarms[i]
					if plan.Trouble&table.TroubleMissing == 0 && !plan.Paused && max(plan.LastSuccess, head.Created)+a.Silence < now && (a.Area == "" || a.Area == head.Area) && hasLabels(head.Rules.Labels, a.Labels) {
						missing.Jobs = append(missing.Jobs, job)
						break
					}
				}
				return len(missing.Jobs) < table.MaxSet
			})
		})

		if err == nil && len(missing.Jobs) > 0 {
			err = s.submit(ctx, table.KindMissing, &missing)
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("jobs: failed to check for jobs without a recent success; will retry", "error", err)
		}
	}
}
