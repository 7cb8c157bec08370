package server_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"nekoq/client"
	hostsapi "nekoq/hosts/api"
	"nekoq/mq/broker"
	jobsapi "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	"nekoq/warehouse/etcd"
)

func promoteToVoter(t *testing.T, c *nodes.Cluster, n *nodes.Node) {
	t.Helper()
	_, err := client.Call(wait.Context(t), c.Client(), &api.PromoteMember, &api.PromoteRequest{ID: n.ID()})
	require.NoError(t, err)
}

func TestAReadReplicaServesStreamsButStoresThemOnlyOncePromoted(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		n.Config.NATS.Listen, n.Config.NATS.Routes.Listen, n.Config.Etcd.Listen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	}})
	declare := func(via *member, replicas int) error {
		return via.stream(func(ctx context.Context, js jetstream.JetStream) error {
			_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "orders", Replicas: replicas, Duplicates: time.Hour})
			return err
		})
	}
	publish := func(via *member, sequence uint64) {
		wait.NoError(t, "a publish on "+via.ID(), func() error {
			return via.stream(func(ctx context.Context, js jetstream.JetStream) error {
				ack, err := js.Publish(ctx, "orders", nil, jetstream.WithMsgID(via.ID()))
				if err == nil {
					require.Equal(t, sequence, ack.Sequence)
				}
				return err
			})
		})
	}
	voter := &member{c.Nodes[0], t}
	wait.NoError(t, "the stream is created", func() error { return declare(voter, 1) })
	publish(voter, 1)

	first, second := &member{c.AddReplica(), t}, &member{c.AddReplica(), t}
	publish(first, 2)
	first.awaitStreams("the stream is healthy", func(s *api.Streams) bool { return s.Total == 1 && len(s.Affected) == 0 })
	wait.NoError(t, "the API responds", func() error { return declare(first, 1) })
	require.Error(t, declare(first, 2))
	require.False(t, broker.HasStreams(first.Config.Node.DataDir))

	list, err := server.Find[*etcd.Door](first.App).MemberList(t.Context(), &pb.MemberListRequest{})
	require.NoError(t, err)
	for _, m := range list.Members {
		require.Equal(t, m.Name != voter.ID(), m.IsLearner, m.Name)
	}

	promoteToVoter(t, c, first.Node)
	wait.NoError(t, "the stream gets a second replica", func() error { return declare(second, 2) })
	wait.For(t, "the new voter stores it", func() bool { return broker.HasStreams(first.Config.Node.DataDir) })
	publish(second, 3)
}

func TestAgentsOfAReadReplicaLearnTheVoters(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Nodes: 1})
		voter, replica := c.Nodes[0], c.AddReplica()
		time.Sleep(10 * time.Second)
		for n, want := range map[*nodes.Node]int{voter: 1, replica: 2} {
			endpoints, err := client.Call(t.Context(), c.Client(n), &hostsapi.GetEndpoints, &operation.Empty{})
			require.NoError(t, err)
			require.Len(t, endpoints.Addresses, want, n.ID())
		}
	})
}

func TestFrozenReadReplicasDelayNoUploadOrRegistration(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Nodes: 1})
		voter, replica := c.Client(c.Nodes[0]), c.AddReplica()
		app, path := hostsapi.AppRef{Name: "shop"}, filepath.Join(t.TempDir(), "package")
		upload := func(via *client.Client, content string) hostsapi.Package {
			require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
			pkg, err := via.Packages().Upload(t.Context(), app, path)
			require.NoError(t, err)
			return pkg
		}
		throughReplica := upload(c.Client(replica), "first")
		c.Isolate(replica)
		defer c.Heal()

		began := time.Now()
		require.NoError(t, voter.Packages().DownloadOf(t.Context(), app, throughReplica, path+".copy"))
		upload(voter, "second")
		spec := client.InstanceSpec{Addresses: []string{"127.0.0.1"}, Port: 80}
		_, err := voter.Naming().Register(t.Context(), client.Registration{Service: "web", InstanceSpec: spec})
		require.NoError(t, err)
		require.Less(t, time.Since(began), 150*time.Millisecond)
	})
}

func TestAReadReplicaRunsJobsAndRecoversRootOnlyOncePromoted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Secure: true})
		replica := c.AddReplica()
		admin := c.Client(replica)
		_, err := admin.Jobs().Set(t.Context(), "", "report", jobsapi.JobSpec{Target: jobsapi.Target{Worker: &jobsapi.WorkerTarget{Queue: "work"}}})
		require.NoError(t, err)
		executors := func() int {
			list, err := client.Call(t.Context(), admin, &jobsapi.ListWorkers, &jobsapi.ListWorkersRequest{})
			require.NoError(t, err)
			return len(slices.DeleteFunc(list.Workers, func(w jobsapi.Worker) bool { return !w.Node }))
		}

		token, recovery := access.NewRecovery()
		require.NoError(t, access.WriteRecovery(replica.Config.Node.DataDir, recovery))
		putAsRecovered := func() error {
			cfg := c.ClientConfig()
			cfg.Token = token
			_, err := nodes.Connect(t, cfg).KV().Put(t.Context(), "key", nil)
			return err
		}

		time.Sleep(10 * time.Second)
		require.Equal(t, 1, executors())
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(putAsRecovered()))

		promoteToVoter(t, c, replica)
		require.NoError(t, access.WriteRecovery(c.Nodes[0].Config.Node.DataDir, recovery))
		time.Sleep(time.Minute)
		require.Equal(t, 2, executors())
		require.NoError(t, putAsRecovered())
	})
}
