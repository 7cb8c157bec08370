// Package alerts evaluates alert rules on the leader, and sends a notification when an alert fires
// and when it is resolved. Other services supply what can be watched, as conditions.
//
// Rules, alerts and pending notifications are replicated (internal/table). One command changes the
// state of an alert and queues its notification, so a new leader neither loses nor repeats it.
//
// A Service is safe for concurrent use. Package server creates it.
package alerts

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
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

// Topics is what alerts need of messaging.
type Topics interface {
	// Check fails if messaging is disabled or the topic does not exist.
	Check(ctx context.Context, topic string) error
	// Publish submits one command. As a step of a transaction, it fails with failed_precondition
	// if the topic is not stored in the Raft log.
	Publish(ctx context.Context, topic string, n notify.Notification) error
}

// Deps are the dependencies of the service. Every field is required.
type Deps struct {
	Replica  replica.Replica
	Events   watch.Source
	Auth     auth.Authorizer
	Owners   owner.Checker
	Keys     *seal.Keyring
	Outgoing *outgoing.Guard
	Topics   Topics
	// Conditions returns those of the services that are enabled on this node.
	Conditions func() []Condition

	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Register declares the tables and appliers.
func Register(reg *state.Registry) { table.Register(reg) }

// Service is the alerts of one node.
type Service struct {
	deps    Deps
	cfg     Config
	sender  notify.Sender
	metrics metrics

	failures sync.Map // on the leader: why the last evaluation failed, by rule
}

// New makes the service. It is called before the replica starts.
func New(d Deps, cfg Config) *Service {
	// Notifications are rare, so no connection is kept.
	transport := d.Outgoing.Transport(&http.Transport{DisableKeepAlives: true, ForceAttemptHTTP2: true, MaxResponseHeaderBytes: 64 << 10})
	s := &Service{deps: d, cfg: cfg, sender: notify.Sender{Transport: transport, Publish: d.Topics.Publish, Clock: d.Clock}}

	s.registerMetrics()
	d.Replica.OnLeader("alert rules", s.evaluateRules)
	d.Replica.OnLeader("alert notifications", s.deliverNotifications)
	return s
}

// Operations returns the operations of the service.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.SetRule.Do(s.SetRule), api.GetRule.Do(s.GetRule), api.ListRules.Do(s.ListRules),
		api.DeleteRule.Do(s.DeleteRule), api.TestRule.Do(s.TestRule), api.List.Do(s.List),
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
	return Condition{}, errs.New(errs.ServiceOff, "on: %s needs the service %s, which is disabled on this node (services.%s)", on, service, service).
		With(errs.Detail{Field: "on", Value: on})
}

func (s *Service) read(ctx context.Context, c replica.Consistency, fn func(view *state.View) error) error {
	view, _, err := s.deps.Replica.View(ctx, c)
	if err != nil {
		return err
	}
	defer view.Release()
	return fn(view)
}

// sleep waits for a duration, and returns false if ctx ends first.
func (s *Service) sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, s.deps.Clock, d) == nil
}

// maxTextBytes bounds the texts and errors that are stored.
const maxTextBytes = 512

func clip(text string) string {
	if len(text) > maxTextBytes {
		text = text[:maxTextBytes-len("…")] + "…"
	}
	return strings.ToValidUTF8(text, "")
}
