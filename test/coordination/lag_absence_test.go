package coordination

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	mq "nekoq/mq/api"
	naming "nekoq/naming/api"
	jobs "nekoq/scheduling/api"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// mustCall fails the test if the call does.
func mustCall[Q, R any](t *testing.T, c *client.Client, op *operation.Call[Q, R], req *Q) *R {
	t.Helper()
	resp, err := client.Call(t.Context(), c, op, req)
	require.NoError(t, err)
	return resp
}

// startLaggingCluster returns clients of the leader, and of a follower that will apply the next writes a second late.
func startLaggingCluster(t *testing.T) (leader, follower *client.Client) {
	c := nodes.NewCluster(t, nodes.Options{})
	n := c.Followers()[0]
	leader, follower = c.Client(c.Leader()), c.Client(n)

	_, err := follower.KV().Put(t.Context(), "a", nil) // opening a session later would make the follower catch up
	require.NoError(t, err)
	holdBack(t, n)
	return leader, follower
}

// The cluster has no NATS listener, so most of these requests fail on the leader too, but only after they have found
// their topic or queue.
func TestLaggingNodeFindsNewTopicsAndQueues(t *testing.T) {
	for name, request := range map[string]func(ctx context.Context, c *client.Client) error{
		"publish": func(ctx context.Context, c *client.Client) error {
			_, err := client.Call(ctx, c, &mq.Publish, &mq.PublishRequest{Topic: "prices", Messages: []mq.NewMessage{{Key: "a"}}})
			return err
		},
		"call": func(ctx context.Context, c *client.Client) error {
			_, err := client.Call(ctx, c, &mq.CallTopic, &mq.CallRequest{Topic: "prices"})
			return err
		},
		"read a log": func(ctx context.Context, c *client.Client) error {
			_, err := client.Call(ctx, c, &mq.ReadLog, &mq.LogRequest{Topic: "prices"})
			return err
		},
		"ask": func(ctx context.Context, c *client.Client) error {
			_, err := client.Call(ctx, c, &mq.Ask, &mq.AskRequest{Queue: "orders"})
			return err
		},
		"list consumers": func(ctx context.Context, c *client.Client) error {
			_, err := client.Call(ctx, c, &mq.ListConsumers, &mq.ListConsumersRequest{Queue: "orders"})
			return err
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			leader, follower := startLaggingCluster(t)
			mustCall(t, leader, &mq.SetTopic, &mq.SetTopicRequest{Topic: "prices", TopicSpec: mq.TopicSpec{Level: mq.AtMostOnce}})
			mustCall(t, leader, &mq.SetQueue, &mq.SetQueueRequest{Queue: "orders"})

			got := request(t.Context(), follower)
			want := request(t.Context(), leader)
			require.NotEqual(t, errs.NotFound, errs.CodeOf(want))
			require.Equal(t, fmt.Sprint(want), fmt.Sprint(got))
		})
	}
}

func TestLaggingNodeFindsTheLogOfANewRun(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		leader, follower := startLaggingCluster(t)
		_, err := leader.Jobs().Set(t.Context(), "", "report", client.JobSpec{Target: client.JobTarget{Worker: &jobs.WorkerTarget{Queue: "reports"}}})
		require.NoError(t, err)
		run, err := leader.Jobs().Run(t.Context(), "", "report", nil)
		require.NoError(t, err)

		mustCall(t, follower, &jobs.GetLog, &jobs.LogRequest{Run: run.ID})
	})
}

func TestLaggingNodeDeregistersANewPersistentInstance(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		leader, follower := startLaggingCluster(t)
		instance := naming.InstanceSpec{ID: "db1", Addresses: []string{"192.0.2.1"}, Port: 5432, Persistent: true}
		mustCall(t, leader, &naming.Register, &naming.RegisterRequest{Instances: []naming.Registration{{Service: "db", InstanceSpec: instance}}})

		removed := mustCall(t, follower, &naming.Deregister, &naming.DeregisterRequest{Service: "db", ID: "db1"})
		require.Equal(t, 1, removed.Instances)
	})
}

// A run has the permissions of its job, so a new job changes what a user may read although no user or role changes.
func TestLaggingNodeAllowsAccessToTheRunOfANewJob(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Secure: true})
		n, root := c.Followers()[0], c.Client(c.Leader())
		mustCall(t, root, &access.SetRole, &access.SetRoleRequest{Role: "reader", Rules: []string{"allow read job/default/report"}})
		mustCall(t, root, &access.SetUser, &access.SetUserRequest{User: "alice", Roles: &[]string{"reader"}})
		cfg := c.ClientConfig(n)
		cfg.Token = mustCall(t, root, &access.CreateToken, &access.CreateTokenRequest{User: "alice"}).Text
		alice := nodes.Connect(t, cfg)
		mustCall(t, alice, &access.GetSelf, &operation.Empty{})

		holdBack(t, n)
		_, err := root.Jobs().Set(t.Context(), "", "report", client.JobSpec{Target: client.JobTarget{Worker: &jobs.WorkerTarget{Queue: "reports"}}})
		require.NoError(t, err)
		run, err := root.Jobs().Run(t.Context(), "", "report", nil)
		require.NoError(t, err)

		mustCall(t, alice, &jobs.GetRun, &jobs.RunRequest{Run: run.ID})
	})
}
