package migrate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// The consumer holds a message, and its filter has passed over a later one.
func natsIdleConsumer(t *testing.T, old natsClient) func(*testing.T, natsClient) {
	old.create(jetstream.StreamConfig{Name: "FILTERED"}, 1)
	old.publish("FILTERED.b", 2)
	old.addConsumer("FILTERED", jetstream.ConsumerConfig{Durable: "idle", FilterSubject: "FILTERED.a", AckWait: time.Hour})
	old.receive("FILTERED", "idle", 1, 1)
	_, err := old.consumer("FILTERED", "idle").Next(jetstream.FetchMaxWait(50 * time.Millisecond))
	require.Error(t, err)

	return func(t *testing.T, c natsClient) {
		info := c.consumer("FILTERED", "idle").CachedInfo()
		require.Equal(t, 1, info.NumAckPending+int(info.NumPending))
	}
}

// sourcingQueue returns a work queue whose duplicate window does not hide a message that is sourced again.
func sourcingQueue(name string, origins ...string) jetstream.StreamConfig {
	config := jetstream.StreamConfig{Name: name, Retention: jetstream.WorkQueuePolicy, Duplicates: 100 * time.Millisecond}
	for _, origin := range origins {
		config.Sources = append(config.Sources, &jetstream.StreamSource{Name: origin})
	}
	return config
}

func (c natsClient) requireLast(stream string, sequence uint64, content string) {
	c.t.Helper()
	c.awaitLast(stream, sequence)
	m, err := c.stream(stream).GetMsg(wait.Context(c.t), sequence)
	require.NoError(c.t, err)
	require.Equal(c.t, content, string(m.Data))
}

func natsConsumedOutOfOrder(_ *testing.T, old natsClient) func(*testing.T, natsClient) {
	old.create(jetstream.StreamConfig{Name: "MAILS"}, 3)
	old.create(sourcingQueue("UNSENT", "MAILS"), 0)
	old.addConsumer("UNSENT", jetstream.ConsumerConfig{Durable: "work", AckWait: time.Hour})
	old.receive("UNSENT", "work", 3, 1)

	return func(t *testing.T, c natsClient) {
		c.publish("MAILS.a", 4)
		c.requireLast("UNSENT", 4, "MAILS.a4")
		require.NotContains(t, fmt.Sprint(c.stream("UNSENT").CachedInfo().Config.Metadata), "migration")
	}
}

// A refund waits for room in its origin, and is older than the queue's last message.
func natsFullWorkQueue(t *testing.T, old natsClient) func(*testing.T, natsClient) {
	old.create(jetstream.StreamConfig{Name: "REFUNDS"}, 1)
	queue := sourcingQueue("FULL", "REFUNDS")
	queue.Subjects, queue.Discard, queue.MaxBytes = []string{"FULL.>"}, jetstream.DiscardNew, 2000
	old.create(queue, 0)
	old.addConsumer("FULL", jetstream.ConsumerConfig{Durable: "work"})
	old.receive("FULL", "work", 1)
	for _, subject := range []string{"FULL.a", "REFUNDS.a"} {
		_, err := old.Publish(wait.Context(t), subject, fmt.Appendf(nil, "%1200s", subject))
		require.NoError(t, err)
	}
	old.publish("FULL.a", 3)

	return func(_ *testing.T, c natsClient) {
		c.receive("FULL", "work", 1)
		c.requireLast("FULL", 4, fmt.Sprintf("%1200s", "REFUNDS.a"))
	}
}

func TestNATSSchedulesFire(t *testing.T) {
	t.Parallel()
	requireSchedulesFire(t, localTarget(t))
}

func requireSchedulesFire(t *testing.T, n target) {
	source := startNATS(t, currentNATS(t), 1, "")
	old, moved := source.client(), n.natsClient()
	old.create(jetstream.StreamConfig{Name: "REMINDERS", AllowMsgSchedules: true}, 0)

	header := nats.Header{"Nats-Schedule": {"@every 1s"}, "Nats-Schedule-Target": {"REMINDERS.due"}}
	_, err := old.PublishMsg(wait.Context(t), &nats.Msg{Subject: "REMINDERS.plan", Header: header})
	require.NoError(t, err)
	awaitFiring := func(c natsClient) {
		last := c.stream("REMINDERS").CachedInfo().State.LastSeq
		wait.For(t, "the schedule fires", func() bool { return c.stream("REMINDERS").CachedInfo().State.LastSeq > last })
	}

	old.create(jetstream.StreamConfig{Name: "FOLLOWER", Sources: []*jetstream.StreamSource{{Name: "REMINDERS"}}, AllowMsgTTL: true, SubjectDeleteMarkerTTL: time.Hour}, 0)
	require.Regexp(t, "(?s)FOLLOWER.*delete marker.*REMINDERS.*follows it", n.migrate(0, "nats", source.url, "--dry-run"))
	require.NoError(t, old.DeleteStream(wait.Context(t), "FOLLOWER"))

	// The schedule fires just before the freeze, so the stream is copied again, and then during the verification.
	freezing := source.gate("STREAM.UPDATE")
	verifying := (&natsSource{t: t, addrs: []string{strings.TrimPrefix(freezing.url, "nats://")}}).gate("STREAM.UPDATE", "STREAM.SNAPSHOT", "STREAM.NAMES")
	cutOver := n.start("nats", verifying.url, "--cut-over")
	for _, gate := range []*natsGate{freezing, verifying} {
		gate.await(cutOver)
		awaitFiring(old)
		gate.release()
	}
	cutOver.waitExit(0)

	if len(n.Nodes) > 1 { // the other replicas know the schedule too
		_, err := moved.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN.REMINDERS", nil, wait.Timeout)
		require.NoError(t, err)
	}
	awaitFiring(moved)
}

func TestNATSObstaclesAreFoundBeforeTheFreeze(t *testing.T) {
	t.Parallel()
	source, n := startNATS(t, olderNATS(t), 1, fmt.Sprintf("jetstream {store_dir: %q, domain: hub}", t.TempDir())), localTarget(t)
	old := source.client()
	old.create(jetstream.StreamConfig{Name: "A"}, 2)
	queue := sourcingQueue("FULL", "A")
	queue.Discard, queue.MaxMsgs = jetstream.DiscardNew, 2
	old.create(queue, 0)
	old.addConsumer("FULL", jetstream.ConsumerConfig{Durable: "work"})
	old.receive("FULL", "work", 1)
	wait.For(t, "the message is removed", func() bool { return old.stream("FULL").CachedInfo().State.FirstSeq == 2 })
	old.publish("A.a", 3)
	old.awaitLast("FULL", 3)

	report := n.migrate(0, "nats", source.url, "--dry-run")
	require.Contains(t, report, `left     JetStream domain "hub"`)
	require.Contains(t, report, `left     position "FULL"`)

	// This server starts the consumer at the stream's end. NekoQ's would skip the messages up to 50.
	old.addConsumer("A", jetstream.ConsumerConfig{Durable: "idle", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 50})
	report = n.migrate(4, "nats", source.url, "--cut-over", "--allow-partial")
	require.Contains(t, report, `differs  consumer "A.idle"`)
	require.NotContains(t, report, "freezing")
}

func TestNATSFollowKeepsTheConsumersOfClients(t *testing.T) {
	t.Parallel()
	source, n := startNATS(t, currentNATS(t), 1, ""), localTarget(t)
	old, moved, ctx := source.client(), n.natsClient(), wait.Context(t)
	old.create(jetstream.StreamConfig{Name: "A"}, 1)
	retryNATS(old, old.create(jetstream.StreamConfig{Name: "B"}, 1).CreatePushConsumer, jetstream.ConsumerConfig{Durable: "used", DeliverSubject: "out"})
	n.migrate(0, "nats", source.url)

	moved.addConsumer("A", jetstream.ConsumerConfig{Durable: "declared"})
	_, err := moved.Conn().SubscribeSync("out")
	require.NoError(t, err)
	wait.For(t, "the consumer is in use", func() bool { return retryNATS(moved, moved.stream("B").PushConsumer, "used").CachedInfo().PushBound })
	old.publish("A.a", 2)
	require.NoError(t, old.DeleteStream(ctx, "B"))

	follow := n.start("nats", source.url, "--follow")
	follow.waitOutput(`consumer "A.declared": a client of NekoQ`)
	follow.waitOutput(`consumer "B.used": a client of NekoQ`)
	require.NotContains(t, n.migrate(4, "nats", source.url, "--cut-over"), "freezing")
	follow.waitExit(0)

	require.NoError(t, moved.DeleteConsumer(ctx, "A", "declared"))
	require.NoError(t, moved.DeleteConsumer(ctx, "B", "used"))
	n.migrate(0, "nats", source.url, "--cut-over")
	moved.awaitLast("A", 2)
	require.Equal(t, []string{"A"}, moved.streamNames())
}

func TestClientCertificatesNeedAuthenticationOrAFlag(t *testing.T) {
	t.Parallel()
	cert, key := natsCertificate(t)
	source := startNATS(t, currentNATS(t), 1, fmt.Sprintf("tls {cert_file: %q, key_file: %q, ca_file: %[1]q, verify: true, timeout: 180}", cert, key))
	source.client(nats.RootCAs(cert), nats.ClientCert(cert, key)).create(jetstream.StreamConfig{Name: "A"}, 1)

	n := localTarget(t)
	args := []string{"nats", source.url, "--source-ca", cert, "--source-cert", cert, "--source-cert-key", key}
	require.Contains(t, n.migrate(4, args...), "--allow-open")
	require.Empty(t, n.phase("nats"))
	n.migrate(0, append(args, "--allow-open")...)
	require.Equal(t, []string{"A"}, n.natsClient().streamNames())
}
