package server_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mq "nekoq/mq/api"
	"nekoq/pipelines"
	"nekoq/server"
	"nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// alertSite is a node that evaluates its alert rules all the time.
type alertSite struct {
	t   *testing.T
	app *server.App
	c   *client.Client
}

func evaluateOften(cfg *configs.Config) {
	cfg.Pipelines.Runtime, cfg.Pipelines.Lease, cfg.Pipelines.HeartbeatInterval = pipelines.RuntimeOff, time.Hour, 20*time.Millisecond
	cfg.Services.Naming, cfg.Alerts.Interval = false, 50*time.Millisecond
}

func startAlertSite(t *testing.T, changes ...func(*configs.Config)) *alertSite {
	return newAlertSite(t, nodes.Local(t, slices.Insert(changes, 0, evaluateOften)...))
}

func newAlertSite(t *testing.T, n *nodes.Node) *alertSite {
	s := &alertSite{t: t, app: n.App}
	s.c = s.connect(client.Config{})
	return s
}

func (s *alertSite) connect(cfg client.Config) *client.Client {
	cfg.Endpoints, cfg.NoDiscovery, cfg.AnyNode = []string{s.app.NativeAddr().String()}, true, true
	return nodes.Connect(s.t, cfg)
}

func (s *alertSite) stop() {
	require.NoError(s.t, s.c.Close())
	require.NoError(s.t, s.app.Stop(context.Background()))
}

// insist repeats a request while the cluster has no leader.
func insist[Q, A any](s *alertSite, call *operation.Call[Q, A], q *Q) (a *A) {
	s.t.Helper()
	wait.For(s.t, call.Name+" succeeds", func() bool {
		var err error
		if a, err = client.Call(s.t.Context(), s.c, call, q); err != nil {
			require.True(s.t, errs.From(err).Retryable() || errs.Has(err, errs.OutcomeUnknown) || errs.Has(err, errs.VersionTooOld), "%s: %v", call.Name, err)
		}
		return err == nil
	})
	return a
}

// declare creates a topic that does not deduplicate, with a queue of its name.
func (s *alertSite) declare(name string) {
	insist(s, &mq.SetTopic, &mq.SetTopicRequest{Topic: name, TopicSpec: mq.TopicSpec{DedupeWindow: -1}})
	insist(s, &mq.SetQueue, &mq.SetQueueRequest{Queue: name, QueueSpec: mq.QueueSpec{MaxDeliveries: 1}})
	insist(s, &mq.Bind, &mq.Binding{Topic: name, Queue: name})
}

func (s *alertSite) publish(topic string) {
	insist(s, &mq.Publish, &mq.PublishRequest{Topic: topic, Messages: []mq.NewMessage{{Content: mq.ContentOf([]byte("x"))}}})
}

func (s *alertSite) purge(queue string) { insist(s, &mq.Purge, &mq.PurgeRequest{Queue: queue}) }

func (s *alertSite) set(name string, rule api.Rule) *api.Rule {
	rule.Name = name
	return insist(s, &api.SetRule, &rule)
}

// awaitAlert waits until the newest alert of a rule is in a state, and its delivery error contains a text.
func (s *alertSite) awaitAlert(rule, state, deliveryError string) (alert api.Alert) {
	s.t.Helper()
	wait.For(s.t, rule+" is "+state+" "+deliveryError, func() bool {
		all := insist(s, &api.List, &operation.Empty{}).Alerts
		i := slices.IndexFunc(all, func(a api.Alert) bool { return a.Rule == rule })
		if i >= 0 {
			alert = all[i]
		}
		return alert.State == state && strings.Contains(alert.DeliveryError, deliveryError)
	})
	return alert
}

func (s *alertSite) get(path string) string {
	rec := httptest.NewRecorder()
	s.app.Handler().ServeHTTP(rec, httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, path, nil))
	require.Equal(s.t, http.StatusOK, rec.Code, rec.Body)
	return rec.Body.String()
}

// awaitDelivered waits until this node knows of no pending notification.
func (s *alertSite) awaitDelivered() {
	s.t.Helper()
	wait.For(s.t, "nothing is pending", func() bool { return strings.Contains(s.get("/metrics"), "nekoq_alert_notifications_pending 0\n") })
}

// notified returns the routing keys of the messages in a queue, once nothing is pending.
func (s *alertSite) notified(queue string) (states []string) {
	s.awaitDelivered()
	for _, m := range insist(s, &mq.Peek, &mq.PeekRequest{Queue: queue}).Messages {
		states = append(states, m.Key)
	}
	return states
}

// alertHook is a webhook that rejects requests while it is down.
type alertHook struct {
	*httptest.Server
	down atomic.Bool

	mu       sync.Mutex
	requests []hookRequest
}

type hookRequest struct {
	api.Alert
	header   http.Header
	body     []byte
	accepted bool
}

func newAlertHook(t *testing.T, down bool) *alertHook {
	h := &alertHook{}
	h.down.Store(down)
	h.Server = loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request := hookRequest{header: r.Header, accepted: !h.down.Load()}
		request.body, _ = io.ReadAll(r.Body)
		if json.Unmarshal(request.body, &request.Alert) != nil || !request.accepted {
			w.WriteHeader(http.StatusServiceUnavailable)
		}

		h.mu.Lock()
		defer h.mu.Unlock()
		h.requests = append(h.requests, request)
	}))
	return h
}

func (h *alertHook) received() []hookRequest {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.requests)
}

// accepted returns the states of the notifications that it accepted.
func (h *alertHook) accepted() (states []string) {
	for _, r := range h.received() {
		if r.accepted {
			states = append(states, r.State)
		}
	}
	return states
}
