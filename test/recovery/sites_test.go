package recovery_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/backup/recovery"
	access "nekoq/services/access/api"
	"nekoq/services/backup/api"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// story follows a cluster through three sites. Its clients keep the files of the first.
type story struct {
	*ledger
	link                 *faultproxy.Link // between everything and the store
	url, key, ca, token  string
	first, second, third *harness.Cluster
}

func TestTheLedgerSurvivesTwoMovesOfItsSite(t *testing.T) {
	t.Parallel()
	s := begin(t)
	standby, stop := s.follow(s.second), s.writeTo(s.first)
	s.advance(s.first)
	moments := s.disturb(s.first)

	// The planned move happens under load.
	s.useClients(s.first, 1)
	awaitEvent := s.watchBothSites()
	s.first.Eventually("the handover", func(context.Context) error { return s.try(s.first, "cluster", "handover") })
	stop()
	s.requireRejects(s.first, "handed over")
	s.second.Found("promote")
	wait.Receive(t, "the end of the follower", standby.Done())
	require.Zero(t, standby.ExitCode(), standby.Logs())
	awaitEvent(s.second)
	s.requireRejects(s.restart(s.first), "handed over")
	s.first.KillAll()

	s.check(s.second, time.Now(), time.Now())
	s.useClients(s.second, 2)
	for _, moment := range moments {
		s.checkRestore(s.second, moment)
	}
	s.loseSecondSite()
}

func begin(t *testing.T) *story {
	store, listener := startStore(t), ports.Listen(t)
	s := &story{url: store.URL(listener.Addr().String(), "shop")}
	s.link = faultproxy.New(func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", store.Addr)
	})
	go s.link.Serve(listener)
	t.Cleanup(s.link.Close)

	settings := []string{"backup.url=" + s.url, harness.NoCatchUpHold, process.WithAMQP, process.WithMQTT}
	s.first, s.second, s.third = harness.StartCluster(t, bin, settings...), harness.Prepare(t, bin, 3, settings...), harness.Prepare(t, bin, 1, settings...)
	s.key, s.ca, s.token = filepath.Join(s.first.Nodes[0].Dir, "secrets", "cluster.key"), s.first.CAFile, s.first.Nodes[0].Token
	s.ledger = newLedger(s.first)
	s.awaitBackup(s.first, time.Time{})
	s.startAgent()
	_, err := client.Call(t.Context(), s.first.Client, &access.SetUser, &access.SetUserRequest{User: "shop", Password: new(password), Roles: &[]string{"root"}})
	require.NoError(t, err)

	// An app without hosts, whose package is in no full backup.
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "run"), []byte("#!/bin/sh\n"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "app.yaml"), []byte("{name: shop, package: run, command: [./run], hosts: {role: none}}"), 0o600))
	s.first.MustNekoq("app", "apply", "-f", filepath.Join(dir, "app.yaml"))
	return s
}

// startAgent runs an agent that knows the addresses of all sites.
func (s *story) startAgent() {
	dir := filepath.Join(s.first.Dir, "agent")
	invite, err := s.first.Client.Hosts().Invite(s.t.Context(), client.HostInvite{})
	require.NoError(s.t, err)
	require.NoError(s.t, os.Mkdir(dir, 0o700))
	require.NoError(s.t, os.WriteFile(dir+".id", []byte(dir), 0o600))
	endpoints, _ := json.Marshal(process.Endpoints(slices.Concat(s.first.Nodes, s.second.Nodes, s.third.Nodes)))
	rules := fmt.Appendf(nil, "endpoints = %s\nmachine_id_file = %q\n[commands.hello]\nrun = [\"/bin/true\"]\n", endpoints, dir+".id")
	require.NoError(s.t, os.WriteFile(filepath.Join(dir, "agent.toml"), rules, 0o600))

	s.first.MustNekoq("agent", "join", invite.Token, "--dir", dir, "--name", "web")
	s.start(s.first, "agent", "--dir", dir)
}

func (s *story) start(site *harness.Cluster, args ...string) *process.Process {
	p, err := process.Start(site.Dir, args[0], nil, bin, args...)
	require.NoError(s.t, err)
	s.t.Cleanup(p.Kill)
	return p
}

func (s *story) follow(site *harness.Cluster) *process.Process {
	p := s.start(site, "standby", "follow", s.url, "--key", s.key, "--data-dir", site.Nodes[0].Dir)
	site.Eventually("the standby follows", func(context.Context) error { return s.try(site, "standby", "status", "--data-dir", site.Nodes[0].Dir) })
	return p
}

func (s *story) try(site *harness.Cluster, args ...string) error {
	if out, code := site.Nekoq(args...); code != 0 {
		return errors.New(out)
	}
	return nil
}

func (s *story) awaitBackup(site *harness.Cluster, moment time.Time) {
	site.Eventually("the backup is current", func(ctx context.Context) error {
		status, err := client.Call(ctx, site.Client, &api.GetStatus, &api.ListRequest{})
		if err == nil && (len(status.Periods) != 1 || status.Periods[0].To.Before(moment)) {
			err = fmt.Errorf("%+v", status)
		}
		return err
	})
}

// disturb kills leaders and cuts off the store, while writes go on. It returns a moment of each phase.
func (s *story) disturb(site *harness.Cluster) (moments []time.Time) {
	for _, fault := range []func(){s.link.Heal, s.link.Cut} {
		fault()
		moments = append(moments, s.advance(site))
		leader := site.Leader()
		leader.Kill()
		moments = append(moments, s.advance(site))
		site.Restart(leader)
	}

	s.link.Heal()
	s.link.Stall(faultproxy.Back)
	moments = append(moments, s.advance(site))
	s.link.Heal()
	s.awaitBackup(site, time.Now())
	return moments
}

// checkRestore restores a moment of the cluster that a site took over from.
func (s *story) checkRestore(successor *harness.Cluster, moment time.Time) {
	standby, err := recovery.ReadStandby(successor.Nodes[0].Dir)
	require.NoError(s.t, err)
	restored := harness.Prepare(s.t, bin, 0, process.WithMQTT)
	node := restored.Nodes[0]
	out := restored.MustNekoq("restore", s.url, "--key", s.key, "--data-dir", node.Dir, "--cluster", standby.Cluster, "--at", moment.Format(time.RFC3339Nano))
	require.Contains(s.t, out, "the copy is held")
	require.Contains(s.t, out, "JetStream streams return to the full backup")

	node.Token = s.token
	restored.Start()
	defer node.Kill()
	// A node's time may differ a little from the machine's.
	s.check(restored, moment.Add(-5*time.Millisecond), moment.Add(5*time.Millisecond))
	restored.MustNekoq("backup", filepath.Join(restored.Dir, "with-the-package.nqb"))
}

func (s *story) loseSecondSite() {
	s.awaitBackup(s.second, time.Time{})
	standby, stop := s.follow(s.third), s.writeTo(s.second)
	moment := s.advance(s.second)
	standby.Kill()
	s.follow(s.third)
	s.second.Eventually("a full backup", func(context.Context) error { return s.try(s.second, "backup", "upload") })
	s.advance(s.second)
	uploaded := time.Now()
	s.awaitBackup(s.second, uploaded)
	s.second.KillAll()
	stop()

	s.second.MustNekoq("backup", "verify", s.url, "--key", s.key)
	_, err := s.third.Nodes[0].Enter(s.t.Context(), "promote")
	require.ErrorContains(s.t, err, "There was no handover")
	s.third.Found("promote", "--yes")
	promoted, err := recovery.ReadStandby(s.third.Nodes[0].Dir)
	require.NoError(s.t, err)
	require.False(s.t, promoted.Moment.Before(uploaded))
	s.check(s.third, promoted.Moment, time.Now())
	require.Contains(s.t, s.third.MustNekoq("cluster", "status"), "held")

	s.requireRejects(s.restart(s.second), "replaced by its standby")
	s.third.MustNekoq("cluster", "resume")
	s.useClients(s.third, 3)
	s.checkRestore(s.third, moment)
}

// watchBothSites opens an etcd watch at the first site. awaitEvent returns once it shows a write to a site.
func (s *story) watchBothSites() (awaitEvent func(*harness.Cluster)) {
	p, err := process.Start(s.first.Dir, "watch", nil, "etcdctl", "watch", "site", "--cacert", s.ca, "--user", "shop:"+password,
		"--dial-timeout", "1m", "--endpoints", "https://"+s.first.Nodes[0].Etcd+",https://"+s.second.Nodes[0].Etcd)
	require.NoError(s.t, err)
	s.t.Cleanup(p.Kill)

	awaitEvent = func(site *harness.Cluster) {
		site.Eventually("the watch gets an event", func(ctx context.Context) error {
			_, err := site.Client.KV().Put(ctx, "site", []byte(site.Dir))
			if !strings.Contains(p.Logs(), site.Dir) {
				return fmt.Errorf("%v: %s", err, p.Logs())
			}
			return nil
		})
	}
	awaitEvent(s.first)
	return awaitEvent
}

func (s *story) restart(site *harness.Cluster) *harness.Cluster {
	site.KillAll()
	for _, n := range site.Nodes {
		require.NoError(s.t, n.Start())
	}
	return site
}

func (s *story) requireRejects(site *harness.Cluster, reason string) {
	site.Eventually("the site says why it rejects writes", func(context.Context) error {
		err := s.try(site, "kv", "put", "late", "write", "--timeout", "2s")
		require.Error(s.t, err)
		if strings.Contains(err.Error(), reason) {
			return nil
		}
		return err
	})
}

const password = "open sesame"

const pika = `import pika, ssl, sys
port, ca, password = sys.argv[1:]
tls = pika.SSLOptions(ssl.create_default_context(cafile=ca), "127.0.0.1")
params = pika.ConnectionParameters("127.0.0.1", int(port), credentials=pika.PlainCredentials("shop", password), ssl_options=tls)
pika.BlockingConnection(params).channel().queue_declare("pika", durable=True)
`

// useClients uses the first site's CA and credentials at the nth site, and adds the nth message to a stream.
func (s *story) useClients(site *harness.Cluster, n uint64) {
	node := site.Nodes[0]
	_, amqpPort, _ := net.SplitHostPort(node.AMQP)
	for _, args := range [][]string{
		{"etcdctl", "--endpoints", "https://" + node.Etcd, "--cacert", s.ca, "--user", "shop:" + password, "put", "etcd", "works"},
		{"/usr/bin/python3", "-c", pika, amqpPort, s.ca, password},
		{bin, "host", "run", "hello", "--hosts", "web", "--expire", "1m", "--endpoints", node.Native, "--ca", s.ca, "--token", s.token},
	} {
		site.Eventually(args[0], func(ctx context.Context) error {
			if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}

	site.Eventually("a stream", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		nc, err := nats.Connect("tls://"+node.NATS, nats.RootCAs(s.ca), nats.Token(s.token))
		if err != nil {
			return err
		}
		defer nc.Close()
		js, _ := jetstream.New(nc)
		if n == 1 {
			_, _ = js.CreateStream(ctx, jetstream.StreamConfig{Name: "sites"}) // the publish shows a failure
		}
		ack, err := js.Publish(ctx, "sites", nil, jetstream.WithMsgID(fmt.Sprint(n)))
		if afterLoss := site == s.third; err == nil && afterLoss {
			require.Greater(s.t, ack.Sequence, uint64(1e6))
		} else if err == nil {
			require.Equal(s.t, n, ack.Sequence)
		}
		return err
	})
}
