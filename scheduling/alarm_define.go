package scheduling

import (
	"cmp"
	"context"
	"slices"
	"time"

	"nekoq/internal/sealed"
	"nekoq/internal/unexpanded"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// troubleCodes has the codes of alert conditions in the API, in the order of their stored bits.
var troubleCodes = []string{"failed", "late", "skipped", "missing"}

func (al *alerter) alarmToAPI(a *table.Alarm) *api.Alarm {
	out := &api.Alarm{
		Alarm:    a.Name,
		Area:     a.Area,
		Failures: int(a.Failures),
		Silence:  durationOf(a.Silence),
		URL:      sealed.RedactURL(a.URL),
		Topic:    a.Topic,
		Email:    a.Email,
		Repeat:   durationOf(a.Repeat),
		Changed:  stampToAPI(&a.Stamp),
		Owner:    a.EffectiveOwner().User,
		Blocked:  owner.Reason(al.checkOwner(a)),
	}

	for name, value := range a.Labels {
		out.Labels = append(out.Labels, name+"="+value)
	}
	out.Labels = sortedUnique(out.Labels)
	for i, code := range troubleCodes {
		if a.On&(1<<i) != 0 {
			out.On = append(out.On, code)
		}
	}
	if a.Secret != "" {
		out.Secret = hidden
	}
	return out
}

// SetAlarm creates or replaces an alarm, which is an alert rule for jobs.
func (s *Service) SetAlarm(ctx context.Context, req *api.Alarm) (*api.Alarm, error) {
	if err := api.CheckName("alarm", req.Alarm); err != nil {
		return nil, err
	}
	if err := s.alerts.checkDestination(req); err != nil {
		return nil, err
	}
	if req.Failures < 0 || req.Failures > 1000 {
		return nil, errs.Invalid("failures", req.Failures, "1 to 1000")
	}
	if req.Silence < 0 || (req.Silence > 0 && time.Duration(req.Silence) < time.Minute) {
		return nil, errs.Invalid("silence", req.Silence, "1m or more")
	}
	if repeat := time.Duration(req.Repeat); repeat != 0 && (repeat < time.Minute || repeat > 720*time.Hour) {
		return nil, errs.Invalid("repeat", req.Repeat, "1m to 720h, or 0s for no reminders")
	}

	a := table.Alarm{
		Name:     req.Alarm,
		Area:     req.Area,
		Failures: uint64(cmp.Or(req.Failures, 1)),
		Silence:  uint64(time.Duration(req.Silence).Milliseconds()),
		URL:      req.URL,
		Secret:   req.Secret,
		Topic:    req.Topic,
		Email:    req.Email,
		Repeat:   uint64(time.Duration(req.Repeat).Milliseconds()),
	}
	var err error
	if a.Labels, err = parseLabels(req.Labels); err != nil {
		return nil, err
	}
	for _, code := range req.On {
		i := slices.Index(troubleCodes, code)
		if i < 0 {
			return nil, errs.Invalid("on", code, "failed, late, skipped or missing")
		}
		a.On |= 1 << i
	}
	if err := s.alerts.encryptAlarm(ctx, &a); err != nil {
		return nil, err
	}

	if a.Owner, err = s.owners.Caller(ctx); err != nil {
		return nil, err
	}
	to := replica.Conditional(s.replica, req.New, req.IfRevision, state.RowByName(table.Alarms, "job alert", req.Alarm))
	stored, _, err := replica.SubmitFor[table.Alarm](ctx, to, table.KindSetAlarm, &a)
	return s.alerts.alarmToAPI(&stored), err
}

func (al *alerter) checkDestination(req *api.Alarm) error {
	destination := notify.Destination{URL: req.URL, Topic: req.Topic, Email: req.Email}
	if err := destination.Check(); err != nil {
		return err
	}
	if req.Email == "" {
		_, err := signingKeys(req.Secret)
		return err
	}

	if req.Secret != "" {
		return errs.New(errs.InvalidArgument, "secret: email does not use this option; remove it").With(errs.Detail{Field: "secret"})
	}
	_, err := al.engine.Sender.Email.Recipients("email", req.Email)
	return err
}

// encryptAlarm encrypts an alarm's URL and signing secret, and replaces placeholders with the stored secrets.
func (al *alerter) encryptAlarm(ctx context.Context, a *table.Alarm) error {
	view, _, err := al.replica.View(ctx, replica.Linearizable)
	if err != nil {
		return err
	}
	defer view.Release()
	old, _, err := table.ReadNamed[table.Alarm](view, table.Alarms, a.Name)
	if err != nil {
		return err
	}

	old.URL, _ = sealed.Open(al.keys, alarmURLPurpose(a.Name), old.URL) // a URL whose key is lost can still be replaced
	oldSecret, _ := al.keys.OpenText(alarmPurpose(a.Name), old.Secret)
	if err := unexpanded.Check("url", a.URL, old.URL); err != nil {
		return err
	}
	if err := unexpanded.Check("secret", a.Secret, oldSecret); err != nil {
		return err
	}

	if a.Secret == hidden && (old.Secret == "" || a.URL != outgoing.RedactURL(old.URL)) {
		return outgoing.ErrSecretNeeded("secret", "url")
	}
	if a.URL, err = outgoing.RestoreURL("url", a.URL, old.URL); err != nil {
		return err
	}
	sealer := sealed.Sealer{Keys: al.keys}
	if a.URL, err = sealer.URL(alarmURLPurpose(a.Name), a.URL, ""); err != nil {
		return err
	}

	if a.Secret == hidden {
		a.Secret = old.Secret
		return nil
	}
	a.Secret, err = al.keys.SealText(alarmPurpose(a.Name), a.Secret, "")
	return err
}

// ListAlarms returns all alarms.
func (s *Service) ListAlarms(ctx context.Context, _ *operation.Empty) (*api.AlarmList, error) {
	list := &api.AlarmList{Alarms: []api.Alarm{}}
	return list, listNamed(ctx, s, table.Alarms, func(a *table.Alarm) { list.Alarms = append(list.Alarms, *s.alerts.alarmToAPI(a)) })
}

// DeleteAlarm deletes an alarm.
func (s *Service) DeleteAlarm(ctx context.Context, req *api.AlarmRequest) (*api.Deleted, error) {
	return s.deleteNamed(ctx, table.KindDeleteAlarm, req.Alarm)
}
