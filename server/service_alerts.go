package server

import (
	"context"
	"slices"

	mqapi "nekoq/mq/api"
	"nekoq/scheduling"
	"nekoq/services/alerts"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/state"
)

var alertsService = service{
	name: "alerts", toggle: "alerts",
	register: func(reg *state.Registry, _ parts) { alerts.Register(reg) },
	start: func(_ context.Context, a *App) (running, error) {
		s := alerts.New(alerts.Deps{
			Replica: a.replica, Events: a.hub, Auth: a.auth, Owners: a.owners(), Keys: a.keys, Outgoing: a.outgoing,
			Topics: topicsForAlerts{a}, Conditions: a.alertConditions,
			Clock: a.clock, Logger: a.log, Metrics: a.onScrape,
		}, a.cfg.Alerts)
		return running{instance: s, operations: s.Operations(), finders: s.Finders(), subjects: s.Subjects(), rules: s.Rules(), reseal: s.Reseal}, nil
	},
}

func (a *App) alertConditions() []alerts.Condition {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.conditions)
}

type topicsForAlerts struct{ app *App }

func (t topicsForAlerts) Check(ctx context.Context, topic string) error {
	s, err := t.app.messaging()
	if err == nil {
		_, err = s.GetTopic(ctx, &mqapi.GetTopicRequest{Topic: topic})
	}
	if errs.Has(err, errs.NotFound) {
		return errs.New(errs.NotFound, "topic %q not found; create it first with nekoq mq topics create %s", topic, topic)
	}
	return err
}

func (t topicsForAlerts) Publish(ctx context.Context, topic string, n notify.Notification) error {
	return t.app.publishForJobs(ctx, &scheduling.Message{Topic: topic, Key: n.RoutingKey, ID: n.ID, Content: n.Body})
}
