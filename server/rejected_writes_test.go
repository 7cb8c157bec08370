package server_test

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	mq "nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	"nekoq/warehouse"
	"nekoq/warehouse/etcd"
	"nekoq/warehouse/etcd/electionpb"
	"nekoq/warehouse/etcd/lockpb"
)

// These tests make the second write of a request fail. test/archtest finds the requests that have one.

func rejectedWith[Q, A any](t *testing.T, code errs.Code, c *client.Client, o *operation.Call[Q, A], q *Q) {
	t.Helper()
	_, err := client.Call(wait.Context(t), c, o, q)
	assert.Equal(t, code, errs.CodeOf(err), "%s: %v", o.Name, err)
}

func TestRejectedMessagingRequestsLeaveNothing(t *testing.T) {
	sw, _ := startSwitch(t, "", nil)
	c, log, one := sw.Client(), mq.TopicSpec{Kind: "log", MaxMessageBytes: 100}, make([]mq.NewMessage, 1)
	logged := func(t *testing.T, topic string) int {
		return len(call(t, c, &mq.ReadLog, &mq.LogRequest{Topic: topic}).Messages)
	}

	t.Run("a seek in a topic without retention", func(t *testing.T) {
		call(t, c, &mq.SetTopic, &mq.SetTopicRequest{Topic: "orders"})
		call(t, c, &mq.SetQueue, &mq.SetQueueRequest{Queue: "work"})
		call(t, c, &mq.Bind, &mq.Binding{Topic: "orders", Queue: "work"})
		call(t, c, &mq.Publish, &mq.PublishRequest{Topic: "orders", Messages: one})

		rejectedWith(t, errs.FailedPrecond, c, &mq.Seek, &mq.SeekRequest{Queue: "work", Topic: "orders", Time: time.Now().Add(time.Hour), Skip: true})
		require.EqualValues(t, 1, call(t, c, &mq.GetQueue, &mq.GetQueueRequest{Queue: "work"}).Groups[0].Waiting)
	})

	t.Run("an event log that JetStream has no room for", func(t *testing.T) {
		huge := mq.TopicSpec{Kind: "log", KeepBytes: 1 << 60}
		rejectedWith(t, errs.FailedPrecond, c, &mq.SetTopic, &mq.SetTopicRequest{Topic: "huge", TopicSpec: huge})
		rejectedWith(t, errs.NotFound, c, &mq.GetTopic, &mq.GetTopicRequest{Topic: "huge"})

		small := call(t, c, &mq.SetTopic, &mq.SetTopicRequest{Topic: "huge", TopicSpec: log})
		rejectedWith(t, errs.FailedPrecond, c, &mq.SetTopic, &mq.SetTopicRequest{Topic: "huge", TopicSpec: huge, IfRevision: &small.Revision})
		require.Equal(t, small.TopicSpec, call(t, c, &mq.GetTopic, &mq.GetTopicRequest{Topic: "huge"}).TopicSpec)
	})

	t.Run("the deletion of an event log at another revision", func(t *testing.T) {
		used := call(t, c, &mq.SetTopic, &mq.SetTopicRequest{Topic: "used", TopicSpec: log})
		call(t, c, &mq.Publish, &mq.PublishRequest{Topic: "used", Messages: one})

		rejectedWith(t, errs.RevisionMismatch, c, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: "used", IfRevision: new(used.Revision - 1)})
		require.Equal(t, 1, logged(t, "used"))
	})

	t.Run("a batch for an event log with a bad message", func(t *testing.T) {
		call(t, c, &mq.SetTopic, &mq.SetTopicRequest{Topic: "batch", TopicSpec: log})
		largerInNATS := mq.NewMessage{ID: "1", Content: mq.ContentOf(make([]byte, 85))}

		rejectedWith(t, errs.TooLarge, c, &mq.Publish, &mq.PublishRequest{Topic: "batch", Messages: []mq.NewMessage{{}, largerInNATS}})
		rejectedWith(t, errs.InvalidArgument, c, &mq.Publish, &mq.PublishRequest{Topic: "batch", Messages: []mq.NewMessage{{}, {ReplyTo: "_INBOX.a"}}})
		require.Zero(t, logged(t, "batch"))
	})
}

func TestRejectedEventLogWithoutNATSLeavesNothing(t *testing.T) {
	c := dial(t, inProcess(t, nil), "")
	rejectedWith(t, errs.ServiceOff, c, &mq.SetTopic, &mq.SetTopicRequest{Topic: "events", TopicSpec: mq.TopicSpec{Kind: "log"}})
	rejectedWith(t, errs.NotFound, c, &mq.GetTopic, &mq.GetTopicRequest{Topic: "events"})
}

// frozenNames forbids writes to the resources whose name ends in "frozen", once it is set.
type frozenNames struct{ atomic.Bool }

func (f *frozenNames) Allow(_ context.Context, _ auth.Principal, a auth.Action, r auth.Resource) error {
	if f.Load() && a == auth.Write && strings.HasSuffix(r.Name, "frozen") {
		return errs.New(errs.Forbidden, "%s is frozen", r)
	}
	return nil
}

func TestRejectedConsulAndEtcdRequestsLeaveNothing(t *testing.T) {
	cfg, frozen := nodes.Config(t), &frozenNames{}
	cfg.Consul.Listen, cfg.Etcd.Listen, cfg.Warehouse.MaxValueBytes = loopback.Addr(t), loopback.Addr(t), 1024
	a := nodes.New(t, cfg, server.Deps{Log: testLog{t}, Auth: frozen}).Start().App
	consul := func(t *testing.T, method, path, body string, want int) string {
		t.Helper()
		status, text := requestOnce(t, method, a.ConsulAddr().String(), path, body)
		require.Equal(t, want, status, text)
		return text
	}
	leases := func(t *testing.T) []uint64 {
		ids, _, err := server.Find[*warehouse.Service](a).Leases(t.Context())
		require.NoError(t, err)
		return ids
	}
	long := strings.Repeat("x", 20_000)

	t.Run("a session whose key is too large", func(t *testing.T) {
		consul(t, "PUT", "/v1/session/create", `{"Name":"`+long+`"}`, http.StatusRequestEntityTooLarge)
		require.Empty(t, leases(t))
	})

	t.Run("a lock and a campaign without a lease", func(t *testing.T) {
		before := leases(t)
		_, err := server.Find[*etcd.Door](a).Lock(t.Context(), &lockpb.LockRequest{Name: []byte(long)})
		require.Error(t, err)
		_, err = server.Find[*etcd.Door](a).Campaign(t.Context(), &electionpb.CampaignRequest{Name: []byte("e"), Value: []byte(long)})
		require.Error(t, err)
		require.Equal(t, before, leases(t))
	})

	t.Run("changes that reach a forbidden service", func(t *testing.T) {
		consul(t, "PUT", "/v1/agent/service/register", `{"ID":"a","Name":"a"}`, http.StatusOK)
		consul(t, "PUT", "/v1/agent/service/register", `{"ID":"b","Name":"frozen","Check":{"CheckID":"c","TTL":"1h"}}`, http.StatusOK)
		frozen.Store(true)
		everything := func() string {
			return consul(t, "GET", "/v1/catalog/services", "", http.StatusOK) + consul(t, "GET", "/v1/health/checks/a", "", http.StatusOK)
		}
		before := everything()

		for path, body := range map[string]string{
			"/v1/agent/service/register":        `{"ID":"b","Name":"renamed"}`,
			"/v1/agent/check/register":          `{"ID":"c","Name":"c","ServiceID":"a","TTL":"1h"}`,
			"/v1/agent/maintenance?enable=true": "",
		} {
			consul(t, "PUT", path, body, http.StatusForbidden)
			require.Equal(t, before, everything(), path)
		}
	})
}

func TestRejectedSecondCommandNamesTheRemedy(t *testing.T) {
	twice := operation.Call[operation.Empty, operation.Empty]{
		Name: "twice.write", Method: 0x7f00, Effect: operation.Write, Route: "POST /v1/twice", Needs: operation.Public[operation.Empty],
	}
	a := inProcess(t, nil)
	write := twice.Do(func(ctx context.Context, q *operation.Empty) (*operation.Empty, error) {
		_, err := server.Find[*warehouse.Service](a).GrantLease(ctx, 0, time.Minute)
		require.NoError(t, err)
		_, err = server.Find[*warehouse.Service](a).GrantLease(ctx, 0, time.Minute)
		return q, err
	})

	_, err := operation.NewGate(nil, operation.Pages{}).Do(t.Context(), write, &operation.Empty{})
	require.ErrorContains(t, err, "replica.Atomically")
}
