package binary_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	naming "nekoq/naming/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// Packets between the nodes of a secure cluster are dropped, while clients still reach all nodes. The
// majority keeps working, the isolated node still serves discovery, and no data is lost.
func TestSoakNetworkPartition(t *testing.T) {
	parallelUnlessSoaking(t)
	if !inNamespaces(t, syscall.CLONE_NEWNS|syscall.CLONE_NEWNET) {
		return
	}
	runIP(t, "link set lo up")
	c := prepareCluster(t, 3, process.WithAMQP)
	c.spreadOverHosts()
	c.Start()
	stopWriters, history, checkMessages := c.writers(4), c.record("cut", 3), c.publishNumbers()
	paced := c.startPacedLedger()

	for round, bothWays := range []bool{true, false} {
		service, alone := fmt.Sprint("shop", round), c.Leader()
		other := c.OtherThan(alone)
		c.register(other, service, "ended")
		c.awaitInstances(alone, service, "ended")

		paced.awaitHolds()
		heal := c.cutOff(alone, bothWays)
		c.write(other, "PUT", "/v1/warehouse/kv/"+service, "x")
		_, err := client.Call(t.Context(), c.ConnectTo(other.Native), &naming.Deregister, &naming.DeregisterRequest{Service: service, ID: "ended"})
		require.NoError(t, err)
		c.register(other, service, "majority")
		c.register(alone, service, "minority")
		if bothWays {
			c.awaitInstances(alone, service, "ended", "minority")
		}
		heal()

		c.WaitReady()
		for _, n := range c.Nodes {
			c.awaitInstances(n, service, "majority", "minority")
		}
		awaitRoute(t, alone, other)
	}

	written := stopWriters()
	history.requireLinearizable(t)
	checkMessages()
	paced.check()
	written.requireOnAllNodes(c)
	c.RequireEqualHashes()
}

// spreadOverHosts puts each node in its own network namespace. The test's namespace routes between them.
func (c *cluster) spreadOverHosts() {
	mountDisk(c.T, "/run", 1<<20) // ip keeps the names of namespaces there
	require.NoError(c.T, os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o600))

	for i, n := range c.Nodes {
		router, host := fmt.Sprintf("10.93.%d.1", i), fmt.Sprintf("10.93.%d.2", i)
		runIP(c.T, "netns add %s", n.ID)
		runIP(c.T, "link add name %s up type veth peer name eth0 netns %[1]s", n.ID)
		runIP(c.T, "address add %s/24 dev %s", router, n.ID)
		runIP(c.T, "-n %s address add %s/24 dev eth0", n.ID, host)
		runIP(c.T, "-n %s link set lo up", n.ID)
		runIP(c.T, "-n %s link set eth0 up", n.ID)
		runIP(c.T, "-n %s route add default via %s", n.ID, router)

		starter := filepath.Join(c.Dir, n.ID+".sh")
		writeScript(c.T, starter, fmt.Sprintf("#!/bin/sh\nexec nsenter --net=/run/netns/%s %q \"$@\"\n", n.ID, bin))
		n.UseBinary(starter)
		n.UseHost(host)
	}
}

// cutOff drops the packets from a node to the others and, with bothWays, those in the opposite direction.
func (c *cluster) cutOff(alone *process.Nekoq, bothWays bool) (heal func()) {
	changeRules := func(verb string) {
		for _, n := range c.Nodes {
			runIP(c.T, "rule %s from %s to %s blackhole", verb, alone.Host(), n.Host())
			if bothWays && n != alone {
				runIP(c.T, "rule %s from %s to %s blackhole", verb, n.Host(), alone.Host())
			}
		}
	}

	changeRules("add")
	return func() { changeRules("del") }
}

func runIP(t *testing.T, format string, args ...any) {
	t.Helper()
	line := fmt.Sprintf(format, args...)
	out, err := exec.CommandContext(t.Context(), "ip", strings.Fields(line)...).CombinedOutput()
	require.NoError(t, err, "ip %s: %s", line, out)
}

// register registers an instance that needs no heartbeats.
func (c *cluster) register(n *process.Nekoq, service, id string) {
	c.T.Helper()
	_, err := client.Call(c.T.Context(), c.ConnectTo(n.Native), &naming.Register, &naming.RegisterRequest{
		Times: naming.Times{Forever: true}, Instances: []naming.Registration{{Service: service, InstanceSpec: naming.InstanceSpec{ID: id, Port: 80}}},
	})
	require.NoError(c.T, err)
}

func (c *cluster) awaitInstances(n *process.Nekoq, service string, want ...string) {
	c.T.Helper()
	at := c.ConnectTo(n.Native).Naming()
	wait.NoError(c.T, n.ID+" lists the instances", func() error {
		found, err := at.Query(c.T.Context(), client.QueryInstances{Service: service})
		if err != nil {
			return err
		}

		var ids []string
		for _, x := range found.Instances {
			ids = append(ids, x.ID)
		}
		if !slices.Equal(ids, want) {
			return fmt.Errorf("got %v, want %v", ids, want)
		}
		return nil
	})
}

// awaitRoute waits until a NATS client of one node gets a reply from a client of another.
func awaitRoute(t *testing.T, from, to *process.Nekoq) {
	t.Helper()
	subject := "echo." + nats.NewInbox()
	_, err := connectNATS(t, to, to.NATS).Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(nil) })
	require.NoError(t, err)

	caller := connectNATS(t, from, from.NATS)
	wait.NoError(t, "a NATS route", func() error {
		_, err := caller.Request(subject, nil, time.Second)
		return err
	})
}

// publishNumbers publishes to a queue until check is called. check requires each acknowledged number to
// be in the queue, without duplicates.
func (c *cluster) publishNumbers() (check func()) {
	t, mq := c.T, c.Client.MQ()
	_, err := mq.CreateTopic(t.Context(), "numbers", client.TopicSpec{})
	require.NoError(t, err)
	_, err = mq.CreateQueue(t.Context(), "numbers", client.QueueSpec{AckWait: operation.Duration(time.Hour)})
	require.NoError(t, err)
	_, err = mq.Bind(t.Context(), client.Binding{Topic: "numbers", Queue: "numbers"})
	require.NoError(t, err)

	ctx, stop := context.WithCancel(t.Context())
	result := make(chan []string, 1)
	go func() {
		var acknowledged []string
		for i := 0; ctx.Err() == nil; i++ {
			if _, err := mq.Publish(ctx, "numbers", client.NewMessageOf(strconv.Itoa(i), nil)); err == nil {
				acknowledged = append(acknowledged, strconv.Itoa(i))
			}
		}
		result <- acknowledged
	}()

	return func() {
		stop()
		acknowledged, stored := <-result, map[string]bool{}
		for {
			messages, err := mq.Take(t.Context(), client.TakeMessages{Queue: "numbers", Max: 500})
			require.NoError(t, err)
			if len(messages) == 0 {
				break
			}
			for _, m := range messages {
				require.False(t, stored[m.Key], "%s is there twice", m.Key)
				stored[m.Key] = true
			}
			require.NoError(t, mq.Ack(t.Context(), "numbers", messages...))
		}

		require.NotEmpty(t, acknowledged)
		for _, key := range acknowledged {
			require.True(t, stored[key], "%s is lost", key)
		}
	}
}
