package server

import (
	"context"

	mqapi "nekoq/mq/api"
	"nekoq/scheduling"
	"nekoq/services/alerts"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/reseal"
	"nekoq/services/state"
)

var alertsService = service{
	name: "alerts", toggle: "alerts",
	register: func(reg *state.Registry, _ byType) { alerts.Register(reg) },
	start: func(_ context.Context, n *node) (running, error) {
		s := alerts.New(alerts.Deps{
			Replica: n.replica, Events: n.hub, Auth: n.auth, Owners: n.owners, Keys: n.keys, Outgoing: n.outgoing,
			Email: n.email, Topics: topicsForAlerts{n}, DropsMessages: topicsForAlerts{n}.dropsMessages, Conditions: n.catalog.alertConditions,
			Clock: n.clock, Logger: n.log, Metrics: n.scrapeMetrics,
		}, n.cfg.Alerts)
		return running{
			instance: s, operations: s.Operations(), searchFinders: s.Finders(), watchSubjects: s.Subjects(), attentionRules: s.Rules(),
			reseal: []reseal.Source{s.Reseal},
		}, nil
	},
}

// topicsForAlerts sends notifications to the topics of the mq service.
type topicsForAlerts struct{ *node }

func (t topicsForAlerts) Check(ctx context.Context, topic string) error {
	s, err := requireMQ(t.node)
	if err == nil {
		_, err = s.GetTopic(ctx, &mqapi.GetTopicRequest{Topic: topic})
	}
	if errs.Has(err, errs.NotFound) {
		return errs.New(errs.NotFound, "topic %q not found; create it first with nekoq mq topics create %s", topic, topic)
	}
	return err
}

func (t topicsForAlerts) Publish(ctx context.Context, topic string, n notify.Notification) error {
	return schedulingWiring(t).publish(ctx, &scheduling.Message{Topic: topic, Key: n.RoutingKey, ID: n.ID, Content: n.Body})
}

func (t topicsForAlerts) dropsMessages(ctx context.Context, name string) bool {
	s, err := requireMQ(t.node)
	if err != nil {
		return false
	}
	topic, err := s.GetTopic(ctx, &mqapi.GetTopicRequest{Topic: name, Stale: true})
	if err != nil || topic.Unrouted == nil || topic.Kept != nil || topic.AwaitsBinding {
		return false
	}

	// A binding may drop some messages on purpose, such as those of resolved alerts.
	list, err := s.ListBindings(ctx, &mqapi.ListBindingsRequest{Topic: name, Stale: true})
	return err == nil && len(list.Bindings) == 0
}
