package scheduling

import (
	"cmp"
	"context"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
)

// The codes of notices by their bits.
var troubles = []struct {
	bit  uint8
	code string
}{{table.TroubleFailed, "failed"}, {table.TroubleLate, "late"}, {table.TroubleSkipped, "skipped"}, {table.TroubleMissing, "missing"}}

func (s *Service) shownAlarm(a *table.Alarm) *api.Alarm {
	shown := &api.Alarm{Alarm: a.Name, Area: a.Area, Failures: int(a.Failures), Silence: span(a.Silence), URL: outgoing.RedactURL(a.URL), Topic: a.Topic, Changed: shownStamp(&a.Stamp)}
	shown.Owner, shown.Blocked = a.EffectiveOwner().User, owner.Reason(s.alerts.CheckOwner(s.alarmReceiver(a)))
	for name, value := range a.Labels {
		shown.Labels = append(shown.Labels, name+"="+value)
	}
	shown.Labels = sorted(shown.Labels)
	for _, t := range troubles {
		if a.On&t.bit != 0 {
			shown.On = append(shown.On, t.code)
		}
	}
	if a.Secret != "" {
		shown.Secret = hidden
	}
	return shown
}

// SetAlarm creates or changes an alarm.
func (s *Service) SetAlarm(ctx context.Context, r *api.Alarm) (*api.Alarm, error) {
	if err := api.CheckName("alarm", r.Alarm); err != nil {
		return nil, err
	}
	if err := (notify.Destination{URL: r.URL, Topic: r.Topic}).Check(); err != nil {
		return nil, err
	}
	if _, err := signingKeys(r.Secret); err != nil {
		return nil, err
	}
	if r.Failures < 0 || r.Failures > 1000 {
		return nil, errs.Invalid("failures", r.Failures, "1 to 1000")
	}
	if r.Silence < 0 || r.Silence > 0 && time.Duration(r.Silence) < time.Minute {
		return nil, errs.Invalid("silence", r.Silence, "1m or more")
	}

	a := table.Alarm{Name: r.Alarm, Area: r.Area, Failures: uint64(cmp.Or(r.Failures, 1)), Silence: uint64(time.Duration(r.Silence).Milliseconds()), URL: r.URL, Secret: r.Secret, Topic: r.Topic}
	for _, label := range r.Labels {
		name, value, ok := strings.Cut(label, "=")
		if !ok {
			return nil, errs.Invalid("labels", label, "NAME=VALUE, such as team=shop")
		}
		if a.Labels == nil {
			a.Labels = map[string]string{}
		}
		a.Labels[name] = value
	}
	for _, code := range r.On {
		bit := uint8(0)
		for _, t := range troubles {
			if t.code == code {
				bit = t.bit
			}
		}
		if a.On |= bit; bit == 0 {
			return nil, errs.Invalid("on", code, "failed, late, skipped or missing")
		}
	}
	if err := s.sealAlarm(ctx, &a); err != nil {
		return nil, err
	}

	var err error
	if a.Owner, err = s.owners.Caller(ctx); err != nil {
		return nil, err
	}
	stored, _, err := replica.SubmitFor[table.Alarm](ctx, s.replica, table.KindSetAlarm, &a)
	return s.shownAlarm(&stored), err
}

// ListAlarms gives all alarms.
func (s *Service) ListAlarms(ctx context.Context, _ *operation.Empty) (*api.AlarmList, error) {
	list := &api.AlarmList{Alarms: []api.Alarm{}}
	return list, listNamed(ctx, s, table.Alarms, func(a *table.Alarm) { list.Alarms = append(list.Alarms, *s.shownAlarm(a)) })
}

// DeleteAlarm deletes an alarm.
func (s *Service) DeleteAlarm(ctx context.Context, r *api.AlarmRequest) (*api.Deleted, error) {
	return s.deleteNamed(ctx, table.KindDeleteAlarm, r.Alarm)
}
