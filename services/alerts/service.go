// Package alerts evaluates alert rules on the leader, and sends a notification when an alert fires
// and when it is resolved. Other services supply what can be watched, as conditions.
//
// Rules, alerts and pending notifications are replicated (internal/table). One command changes the
// state of an alert and queues its notification, so a new leader neither loses nor repeats it.
// Package engine runs the evaluations and the deliveries, for these rules and for job alerts.
//
// A Service is safe for concurrent use. Package server creates it.
package alerts

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/engine"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/email"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Topics is the part of the messaging service that alerts use.
type Topics interface {
	// Check fails if messaging is disabled or the topic does not exist.
	Check(ctx context.Context, topic string) error
	// Publish submits one command. As a step of a transaction, it fails with failed_precondition
	// if the topic is not stored in the Raft log.
	Publish(ctx context.Context, topic string, n notify.Notification) error
}

// Deps are the dependencies of the service. Every field is required, unless it says otherwise.
type Deps struct {
	Replica  replica.Replica
	Events   watch.Source
	Auth     auth.Authorizer
	Owners   owner.Checker
	Keys     *seal.Keyring
	Outgoing *outgoing.Guard
	Email    *email.Client
	Topics   Topics
	// DropsMessages, which is optional, reports whether a topic has dropped a message, and still has no queue for any.
	DropsMessages func(ctx context.Context, topic string) bool
	// Conditions returns the conditions of the services that are enabled on this node.
	Conditions func() []Condition

	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Register declares the tables and appliers.
func Register(reg *state.Registry) { table.Register(reg) }

// Service serves the alert operations on one node.
type Service struct {
	deps    Deps
	cfg     Config
	engine  engine.Engine
	metrics metrics

	failures sync.Map // on the leader: why the last evaluation failed, by rule
	missing  sync.Map // on the leader: the missingTarget of each rule that has one
}

// New creates the service and registers its leader loop, so it must be called before the replica starts.
func New(d Deps, cfg Config) *Service {
	// Notifications are rare, so no connection is kept.
	transport := d.Outgoing.Transport(&http.Transport{DisableKeepAlives: true, ForceAttemptHTTP2: true, MaxResponseHeaderBytes: 64 << 10})
	s := &Service{deps: d, cfg: cfg, engine: engine.Engine{
		Replica: d.Replica, Events: d.Events, Owners: d.Owners, Clock: d.Clock,
		Sender: notify.Sender{Transport: transport, Publish: d.Topics.Publish, Email: d.Email, Clock: d.Clock},
	}}

	s.registerMetrics()
	d.Replica.OnLeader("alert rules", s.lead)
	return s
}

// lead runs the engine on the alert rules, for one term of leadership.
func (s *Service) lead(ctx context.Context, _ uint64) {
	defer s.failures.Clear()
	defer s.missing.Clear()

	rules := &evaluator{Service: s}
	s.engine.Run(replica.AsNode(ctx, "alerts"), engine.Source{
		Evaluate: rules.evaluateRules, Interval: s.cfg.Interval, RuleTopic: table.Topic,
		Pending: s.pendingNotifications, PendingTopic: table.Topic,
	})
}

// Operations returns the operations of the service.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.SetRule.Do(s.SetRule), api.GetRule.Do(s.GetRule), api.ListRules.Do(s.ListRules),
		api.DeleteRule.Do(s.DeleteRule), api.TestRule.Do(s.TestRule),
		api.List.Do(s.List), api.ListOfRule.Do(s.ListOfRule),
		api.SetSilence.Do(s.SetSilence), api.ListSilences.Do(s.ListSilences), api.DeleteSilence.Do(s.DeleteSilence),
	}
}

// condition returns the condition that a valid rule watches.
func (s *Service) condition(on string) (Condition, error) {
	for _, c := range s.deps.Conditions() {
		if c.On == on {
			return c, nil
		}
	}
	service := conditionSpecs[on].service
	return Condition{}, errs.New(errs.ServiceOff,
		"on: %s needs the service %s, which is disabled on this node (services.%s)", on, service, service).
		With(errs.Detail{Field: "on", Value: on})
}

// maxTextBytes bounds the texts and errors that are stored.
const maxTextBytes = 512

// truncate returns text as valid UTF-8 of at most maxTextBytes.
func truncate(text string) string {
	if len(text) > maxTextBytes {
		text = text[:maxTextBytes-len("…")] + "…"
	}
	return strings.ToValidUTF8(text, "")
}
