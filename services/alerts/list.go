package alerts

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// List returns the firing and the resolved alerts of the rules that the caller may read.
func (s *Service) List(ctx context.Context, _ *operation.Empty) (*api.AlertList, error) {
	visible := auth.SightOf(ctx, "alerts", "alert")
	return s.listAlerts(ctx, visible.Shows)
}

// ListOfRule returns the alerts of one rule. A rule has too few for the list to be truncated.
func (s *Service) ListOfRule(ctx context.Context, req *api.Ref) (*api.AlertList, error) {
	if _, err := s.GetRule(ctx, req); err != nil { // a misspelt name would look like a rule without alerts
		return nil, err
	}
	return s.listAlerts(ctx, func(rule string) bool { return rule == req.Name })
}

func (s *Service) listAlerts(ctx context.Context, includes func(rule string) bool) (*api.AlertList, error) {
	var firing, resolved []table.Alert
	var silences table.ActiveSilences
	var retrying map[table.Sequence]string
	err := replica.WithView(ctx, s.deps.Replica, replica.Linearizable, func(view *state.View) (err error) {
		if firing, err = table.ListAlerts(view, table.Firing); err != nil {
			return err
		}
		if resolved, err = table.ListAlerts(view, table.Resolved); err != nil {
			return err
		}
		if silences, err = table.SilencesAt(view, s.deps.Clock.Now()); err != nil {
			return err
		}
		retrying, err = retryErrors(view)
		return err
	})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(firing, func(a, b table.Alert) int { return cmp.Compare(b.ID.Revision, a.ID.Revision) })
	slices.Reverse(resolved)

	list := &api.AlertList{Alerts: []api.Alert{}}
	for _, a := range append(firing, resolved...) {
		if !includes(a.Rule) {
			continue
		}
		if list.Truncated = len(list.Alerts) == api.MaxListed; list.Truncated {
			break
		}

		alert := describeAlert(&a)
		if alert.State == api.Firing {
			alert.SilencedBy = silences.Find(&a)
		}
		switch {
		case a.Muted:
			alert.DeliveryError = fmt.Sprintf("not sent: the rule had %d pending notifications", api.MaxPending)
		case retrying[a.ID] != "":
			alert.DeliveryError = "retrying: " + retrying[a.ID]
		case a.Undelivered != "":
			alert.DeliveryError = "given up: " + a.Undelivered
		}
		s.hideUnreadable(auth.Unconfirmed(ctx), &alert)
		list.Alerts = append(list.Alerts, alert)
	}
	return list, nil
}

// hideUnreadable removes from an alert what the caller may not read at its source.
func (s *Service) hideUnreadable(ctx context.Context, a *api.Alert) {
	if auth.AllowsAll(s.deps.Auth) {
		return
	}
	condition, err := s.condition(a.On)
	switch {
	case err != nil || !auth.May(ctx, s.deps.Auth, condition.Needs(&api.Rule{On: a.On, Target: a.Target})):
		a.Target, a.Value, a.Text = outgoing.Hidden, 0, "The details need permission to read what the rule watches"
	case condition.MayQuote != nil && !condition.MayQuote(ctx, a.Target):
		a.Text, _, _ = strings.Cut(a.Text, ": ")
	}
}

// retryErrors returns the last error of each failing receiver, by the IDs of the alerts that are pending there.
func retryErrors(view *state.View) (map[table.Sequence]string, error) {
	receivers, err := table.ListReceivers(view)
	if err != nil {
		return nil, err
	}

	byAlert := map[table.Sequence]string{}
	for _, r := range receivers {
		if r.Error == "" {
			continue
		}
		pending, err := table.ListPending(view, r.ID, math.MaxInt)
		if err != nil {
			return nil, err
		}
		for i := range pending {
			byAlert[pending[i].Alert.ID] = r.Error
		}
	}
	return byAlert, nil
}

func describeAlert(a *table.Alert) api.Alert {
	alert := api.Alert{
		ID:       a.ID.String(),
		State:    api.Firing,
		Rule:     a.Rule,
		On:       a.On,
		Target:   a.Target,
		Value:    a.Value,
		Text:     a.Text,
		Started:  a.Started.UTC(),
		Reminder: a.Reminders,
	}
	if !a.Ended.IsZero() {
		alert.State, alert.Ended = api.Resolved, a.Ended.UTC()
	}
	return alert
}
