package broker_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

// secretFor is an authorizer that allows only one user to access resources named secret. It also denies
// some users the subjects that belong to no topic.
type secretFor string

func (s secretFor) Allow(_ context.Context, p auth.Principal, action auth.Action, r auth.Resource) error {
	if (p.Name == "dan" || p.Name == "c.t") && r.Kind == "nats" && action == auth.Admin {
		return errs.New(errs.Forbidden, "%s is no administrator", p.Name)
	}
	if r.Service == "mq" && r.Name == "secret" && p.Door == "nats" && p.Name != string(s) {
		return errs.New(errs.Forbidden, "%s is secret", r)
	}
	return nil
}

func TestDenyRulesApplyToSubjects(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{Auth: secretFor("ann")}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "open"})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "calls", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "secret"})

	violations := make(chan error, 10)
	bob := n.connect(nats.UserInfo("bob", ""), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }))
	ann := n.connect(nats.UserInfo("ann", ""))
	for _, nc := range []*nats.Conn{ann, bob} {
		sub, err := nc.SubscribeSync("open.thing")
		require.NoError(t, err)
		require.NoError(t, nc.Publish("open.thing", nil))
		_, err = sub.NextMsg(wait.Timeout)
		require.NoError(t, err)
	}

	secret, err := ann.SubscribeSync("secret.>")
	require.NoError(t, err)
	require.NoError(t, ann.FlushTimeout(wait.Timeout))
	require.NoError(t, bob.Publish("secret.plan", []byte("of bob")))
	require.NoError(t, bob.FlushTimeout(wait.Timeout))
	require.ErrorIs(t, wait.Receive(t, "a violation", violations), nats.ErrPermissionViolation)
	_, err = bob.SubscribeSync("secret.plan")
	require.NoError(t, err)
	require.NoError(t, bob.FlushTimeout(wait.Timeout))
	require.ErrorIs(t, wait.Receive(t, "a violation", violations), nats.ErrPermissionViolation)

	require.NoError(t, ann.Publish("secret.plan", []byte("of ann")))
	m, err := secret.NextMsg(wait.Timeout)
	require.NoError(t, err)
	require.Equal(t, "of ann", string(m.Data))

	// Responses to a user's reserved inbox are hidden from other users.
	cat := n.connect(nats.UserInfo("c.t", ""), nats.CustomInboxPrefix("_INBOX_.c%2Et"))
	_, err = bob.Subscribe("calls.question", func(m *nats.Msg) { _ = m.Respond([]byte("answer")) })
	require.NoError(t, err)
	require.NoError(t, bob.FlushTimeout(wait.Timeout))
	dan := n.connect(nats.UserInfo("dan", ""), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }))
	_, err = dan.SubscribeSync("_INBOX_.c%2Et.>")
	require.NoError(t, err)
	require.NoError(t, dan.FlushTimeout(wait.Timeout))
	require.ErrorIs(t, wait.Receive(t, "a violation", violations), nats.ErrPermissionViolation)
	answer, err := cat.Request("calls.question", nil, wait.Timeout)
	require.NoError(t, err)
	require.Equal(t, "answer", string(answer.Data))
}

func TestPermissionChangesDisconnectClients(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{Auth: secretFor("ann")}, nil)
	back := make(chan struct{}, 1)
	violations := make(chan error, 10)
	bob := n.connect(
		nats.UserInfo("bob", ""), nats.ReconnectWait(time.Millisecond), nats.ReconnectHandler(func(*nats.Conn) { back <- struct{}{} }),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }),
	)
	require.NoError(t, bob.Publish("secret.plan", nil))
	require.NoError(t, bob.FlushTimeout(wait.Timeout))
	require.Empty(t, violations)

	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "secret"})
	wait.Receive(t, "the client reconnects", back)
	require.NoError(t, bob.Publish("secret.plan", nil))
	require.NoError(t, bob.FlushTimeout(wait.Timeout))
	require.ErrorIs(t, wait.Receive(t, "a violation", violations), nats.ErrPermissionViolation)
}

func TestInternalUserRequiresSecret(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	_, err := dialNATS("nats://"+n.app.NATSAddr().String(), nats.UserInfo("nekoq-door", "guess"))
	require.ErrorIs(t, err, nats.ErrAuthorization)
}

func TestRepliesCannotBypassDenyRules(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{Auth: secretFor("ann")}, nil)
	n.makeQueue("secret", "plans", api.QueueSpec{})
	n.makeQueue("open", "work", api.QueueSpec{})
	n.publish(n.queues(), &nats.Msg{Subject: "open"})
	ann := n.connect(nats.UserInfo("ann", ""))
	secret, err := ann.SubscribeSync("secret.>")
	require.NoError(t, err)
	require.NoError(t, ann.FlushTimeout(wait.Timeout))

	// Dan directs a response into a topic without write permission, and then publishes there directly.
	violations := make(chan error, 10)
	dan := n.connect(nats.UserInfo("dan", ""), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }))
	require.NoError(t, dan.PublishRequest("open.self", "secret.forged", nil))
	require.ErrorIs(t, wait.Receive(t, "a violation", violations), nats.ErrPermissionViolation)
	require.NoError(t, dan.Publish("secret.forged", nil))
	_, err = dan.Request("open.later", nil, wait.Timeout)
	require.NoError(t, err)

	require.NoError(t, ann.Publish("secret.true", nil))
	first, err := secret.NextMsg(wait.Timeout)
	require.NoError(t, err)
	require.Equal(t, "secret.true", first.Subject)
	require.ErrorIs(t, wait.Receive(t, "a violation", violations), nats.ErrPermissionViolation)
}

func TestNewTopicsLeaveClientsConnected(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{Auth: secretFor("ann")}, nil)
	dan := n.connect(nats.UserInfo("dan", ""), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	n.makeQueue("secret", "secret", api.QueueSpec{})
	n.makeQueue("open", "work", api.QueueSpec{})

	wait.For(t, "dan may use the new topic", func() bool {
		_, err := dan.Request("open", nil, time.Second)
		return err == nil
	})
	require.Zero(t, dan.Stats().Reconnects)
}

func TestInternalInboxesArePrivate(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{Auth: secretFor("ann")}, nil)
	ann := n.connect(nats.UserInfo("ann", ""), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	subscribe(t, ann, "_INBOX_.%.>", "")
	requireViolation(t, ann, "_INBOX_.%.>")
}
