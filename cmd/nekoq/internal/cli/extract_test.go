package cli_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/extract"
	"nekoq/internal/backup/recovery"
	messaging "nekoq/mq"
	mq "nekoq/mq/api"
	"nekoq/server"
	audit "nekoq/services/audit/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
	kv "nekoq/warehouse/api"
)

// site is a node, with an earlier view of its state in place of a backup.
type site struct {
	*testing.T
	*nodes.Node
	client *client.Client
	past   *state.View
}

func start(t *testing.T, changes ...func(*configs.Config)) *site {
	n := nodes.Local(t, changes...)
	return &site{T: t, Node: n, client: n.Client()}
}

func call[Q, A any](s *site, op *operation.Call[Q, A], req Q) *A {
	s.Helper()
	resp, err := client.Call(s.Context(), s.client, op, &req)
	require.NoError(s, err)
	return resp
}

func (s *site) backUp() {
	view, _, err := s.App.Replica().View(s.Context(), replica.Linearizable)
	require.NoError(s, err)
	s.Cleanup(view.Release)
	s.past = view
}

func (s *site) newRun(r extract.Run) (*extract.Run, *[]string) {
	var lines []string
	r.Client, r.Past, r.Keyring, r.Progress = s.client, s.past, server.Find[*seal.Keyring](s.App), func(int) {}
	r.Report = func(i extract.Item) {
		if i.Reason != "" {
			s.Log(i)
		}
		if i.Action != extract.Unchanged {
			lines = append(lines, fmt.Sprintf("%s %d %s %s", i.Action, i.Count, i.Kind, i.Name))
		}
	}
	return &r, &lines
}

func (s *site) keys(r extract.Run, prefix string) []string {
	s.Helper()
	run, lines := s.newRun(r)
	require.NoError(s, run.Keys(s.Context(), []byte(prefix)))
	return *lines
}

func (s *site) queue(r extract.Run) []string {
	s.Helper()
	run, lines := s.newRun(r)
	require.NoError(s, run.Queue(s.Context(), "q"))
	return *lines
}

func (s *site) put(key, value string, lease uint64) {
	call(s, &kv.Put, kv.PutOp{Key: []byte(key), Value: []byte(value), Lease: lease})
}

func (s *site) get(key string) string {
	return string(call(s, &kv.Get, kv.GetRequest{Key: []byte(key)}).KV.Value)
}

func (s *site) deleteKeys(prefix string) {
	call(s, &kv.DeleteRange, kv.DeleteOp{Span: kv.Prefix([]byte(prefix))})
}

func (s *site) createQueue(name string, spec mq.QueueSpec, groups ...string) {
	call(s, &mq.SetTopic, mq.SetTopicRequest{Topic: "t", TopicSpec: mq.TopicSpec{OrderBy: "header:order"}})
	call(s, &mq.SetQueue, mq.SetQueueRequest{Queue: name, QueueSpec: spec})
	call(s, &mq.Bind, mq.Binding{Topic: "t", Queue: name})
	for _, group := range groups {
		call(s, &mq.SetGroup, mq.SetGroupRequest{Queue: name, Group: group})
	}
}

func (s *site) publish(delay time.Duration, texts ...string) []string {
	req := mq.PublishRequest{Topic: "t", Delay: operation.Duration(delay)}
	for _, text := range texts {
		req.Messages = append(req.Messages, mq.NewMessage{Content: mq.Content{Text: &text}})
	}
	return call(s, &mq.Publish, req).IDs
}

func (s *site) consume(group string, limit int, action string) (texts []string) {
	settle := mq.SettleRequest{Queue: "q", Action: action}
	for _, m := range call(s, &mq.Take, mq.TakeRequest{Queue: "q", Group: group, Max: limit}).Messages {
		texts, settle.Receipts = append(texts, string(m.Bytes())), append(settle.Receipts, m.Receipt)
	}
	if len(texts) > 0 {
		call(s, &mq.Settle, settle)
	}
	return texts
}

var write, overwrite = extract.Run{Write: true}, extract.Run{Write: true, Overwrite: true}

func TestExtractKeys(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := start(t)
		for _, id := range []uint64{10, 11} {
			call(s, &kv.GrantLease, kv.GrantRequest{ID: id, TTL: operation.Duration(time.Hour)})
		}
		for key, lease := range map[string]uint64{"a/\xff": 0, "a/flags": 0, "a/leased": 10, "a/lock/a": 10, "a/newer": 0, "a/revoked": 11, "b": 0} {
			s.put(key, "old", lease)
		}
		s.put(".consul/about/a/flags", `{"flags":7,"locks":2,"session":"ended"}`, 0)
		s.backUp()
		s.deleteKeys("")
		call(s, &kv.RevokeLease, kv.LeaseRequest{ID: 11})
		s.put("a/newer", "new", 0)
		s.put(".consul/about/a/newer", `{"flags":1}`, 0)

		want := []string{"create 1 key a/flags", "create 1 key a/leased", "skip 1 key a/lock/a", "skip 1 key a/newer", "skip 1 key a/revoked", "create 1 key a/\xff"}
		require.Equal(t, want, s.keys(extract.Run{}, "a/"))
		require.Equal(t, want, s.keys(write, "a/"))
		require.Equal(t, want[2:5], s.keys(write, "a/"))
		require.Equal(t, []string{"old", "new", "", `{"flags":7,"locks":2}`}, []string{s.get("a/\xff"), s.get("a/newer"), s.get("b"), s.get(".consul/about/a/flags")})
		require.Equal(t, []string{"a/leased"}, call(s, &kv.GetLease, kv.GetLeaseRequest{ID: 10, Keys: true}).Keys)

		// Even --overwrite spares what has changed since the plan.
		run, lines := s.newRun(extract.Run{Overwrite: true})
		require.NoError(t, run.Keys(t.Context(), []byte("a/newer")))
		s.put("a/newer", "newest", 0)
		run.Write = true
		require.NoError(t, run.Keys(t.Context(), []byte("a/newer")))
		require.Equal(t, []string{"overwrite 1 key a/newer", "skip 1 key a/newer"}, *lines)

		require.Subset(t, s.keys(overwrite, ""), []string{"overwrite 1 key a/newer", "create 1 key b"})
		require.Equal(t, []string{"old", "{}"}, []string{s.get("a/newer"), s.get(".consul/about/a/newer")})
		require.Equal(t, errs.NotFound, errs.CodeOf(run.Keys(t.Context(), []byte("c"))))
		require.Equal(t, errs.NotFound, errs.CodeOf(run.Queue(t.Context(), "c")))
	})
}

func TestExtractKeysStayWithinTheLimitsOfTheCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := start(t)
		for i := range 70 {
			s.put(fmt.Sprintf("a/%02d", i), strings.Repeat("x", i), 0)
		}
		s.backUp()

		small := start(t, func(c *configs.Config) { c.Node.ID, c.Warehouse.MaxTxnOps, c.Warehouse.MaxValueBytes = "small", 10, 68 })
		small.past = s.past
		require.Len(t, small.keys(write, "a/"), 70)
		require.Equal(t, []string{"skip 1 key a/69"}, small.keys(write, "a/"))
	})
}

func TestExtractDeletedQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, large := start(t), strings.Repeat("x", 5000)
		s.createQueue("q", mq.QueueSpec{MaxDeliveries: 3, DeadRetention: operation.Duration(time.Second)}, "a", "b")
		s.createQueue("other", mq.QueueSpec{})
		call(s, &mq.SetTopic, mq.SetTopicRequest{Topic: "gone"})
		call(s, &mq.Bind, mq.Binding{Topic: "gone", Queue: "q"})
		s.publish(0, "dead"+large, "acked", "held", large)
		s.consume("a", 1, mq.Reject)
		s.consume("a", 1, mq.Ack)
		s.consume("a", 1, mq.Extend)
		call(s, &mq.Publish, mq.PublishRequest{Topic: "t", Messages: []mq.NewMessage{{Key: "k", ID: "u", Priority: 5, Headers: mq.Headers{{Name: "order", Value: "1"}}}}})
		s.publish(time.Second, "soon")
		late := s.publish(time.Minute, "late", "cancelled")
		call(s, &mq.SetGroup, mq.SetGroupRequest{Queue: "q", Group: "b", Paused: new(true)})
		paused := call(s, &mq.PauseQueue, mq.PauseQueueRequest{Queue: "q"})
		paused.Rate = 600_000
		call(s, &mq.SetQueue, mq.SetQueueRequest{Queue: "q", QueueSpec: paused.QueueSpec, IfRevision: &paused.Revision})
		hook := mq.Webhook{Queue: "q", Group: "b", URL: s.URL("/hook"), Secret: "s", Headers: &mq.WebhookHeaders{"Authorization": "a"}, Disabled: true}
		call(s, &mq.SetWebhook, hook)

		before, other := call(s, &mq.GetQueue, mq.GetQueueRequest{Queue: "q"}), mq.GetQueueRequest{Queue: "other"}
		messages := call(s, &mq.Peek, mq.PeekRequest{Queue: "q", Group: "b"}).Messages
		dead := call(s, &mq.ListDead, mq.DeadRequest{Queue: "q", Group: "a"}).Messages
		s.backUp()
		call(s, &mq.DeleteQueue, mq.DeleteQueueRequest{Queue: "q"})
		call(s, &mq.DeleteTopic, mq.DeleteTopicRequest{Topic: "gone"})
		call(s, &mq.Cancel, mq.CancelRequest{Topic: "t", ID: late[1]})
		time.Sleep(2 * time.Second)

		skipped := []string{"skip 1 binding gone", "skip 1 delayed message q/a", "skip 1 delayed message q/b"}
		want := append([]string{
			"create 1 queue q", "create 1 group q/a", "create 1 group q/b", "create 1 binding t", "create 1 webhook q/b " + hook.URL,
			"create 3 message q/a", "create 2 delayed message q/a", "create 1 dead letter q/a", "create 5 message q/b", "create 2 delayed message q/b",
		}, skipped...)
		require.ElementsMatch(t, want, s.queue(extract.Run{}))
		require.ElementsMatch(t, want, s.queue(write))
		require.Equal(t, skipped, s.queue(write))
		require.Len(t, call(s, &audit.List, audit.ListRequest{Filter: audit.Filter{Action: "restore"}}).Lines, 5)

		after := call(s, &mq.GetQueue, mq.GetQueueRequest{Queue: "q"})
		require.Equal(t, before.QueueSpec, after.QueueSpec)
		require.True(t, after.Groups[1].Paused)
		require.True(t, after.Paused)
		call(s, &mq.ResumeQueue, mq.PauseQueueRequest{Queue: "q"})
		restored := call(s, &mq.Peek, mq.PeekRequest{Queue: "q", Group: "b"}).Messages[:5]
		for i := range messages {
			messages[i].Since = restored[i].Since // they are ready since the restore
		}
		require.Equal(t, messages, restored)
		time.Sleep(time.Second / 2) // the retention has started again
		letters := call(s, &mq.ListDead, mq.DeadRequest{Queue: "q", Group: "a"}).Messages
		dead[0].Death.Time, dead[0].Since = letters[0].Death.Time, letters[0].Since
		require.Equal(t, dead, letters)

		call(s, &mq.Redrive, mq.RedriveRequest{Queue: "q", Group: "a"})
		require.Equal(t, []string{"", "dead" + large, "held", large, "soon"}, s.consume("a", 10, mq.Ack))
		time.Sleep(time.Minute)
		require.Equal(t, []string{"late"}, s.consume("a", 10, mq.Ack))
		require.Equal(t, mq.Counts{Published: 6, Delivered: 6, Acked: 6}, call(s, &mq.GetQueue, mq.GetQueueRequest{Queue: "q"}).Groups[0].Counts)
		require.EqualValues(t, 7, call(s, &mq.GetQueue, other).Groups[0].Waiting)

		s.backUp()
		q, err := messaging.ReadPastQueue(s.past, "q")
		require.NoError(t, err)
		_, plain, err := q.Webhook("b", server.Find[*seal.Keyring](s.App))
		require.NoError(t, err)
		require.Equal(t, []any{hook.Secret, hook.Headers, true}, []any{plain.Secret, plain.Headers, plain.Disabled})

		hook.Rate = 5
		call(s, &mq.SetWebhook, hook)
		require.Equal(t, []string{"skip 1 webhook q/b " + hook.URL}, s.queue(write))
		require.Equal(t, []string{"overwrite 1 webhook q/b " + hook.URL}, s.queue(overwrite))
	})
}

func TestExtractPurgedGroup(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := start(t)
		s.createQueue("q", mq.QueueSpec{MaxMessages: 3, WhenFull: "drop_oldest"}, "a", "b")
		s.publish(0, "1", "2", "3")
		s.backUp()
		s.consume("b", 3, mq.Ack)
		call(s, &mq.Purge, mq.PurgeRequest{Queue: "q", Group: "a"})
		s.publish(0, "new")

		// A full queue drops nothing, and the next run repeats nothing. The other group has lost nothing.
		require.Equal(t, []string{"create 2 message q/a", "skip 1 message q/a", "consumed 3 message q/b"}, s.queue(write))
		require.Equal(t, []string{"1"}, s.consume("a", 1, mq.Ack))
		require.Equal(t, []string{"create 1 message q/a", "consumed 1 message q/a", "consumed 3 message q/b"}, s.queue(write))
		require.Equal(t, []string{"2", "3", "new"}, s.consume("a", 9, mq.Return))

		// The same mistake can be undone again.
		call(s, &mq.Purge, mq.PurgeRequest{Queue: "q", Group: "a"})
		s.consume("b", 1, mq.Ack)
		call(s, &mq.SetQueue, mq.SetQueueRequest{Queue: "q", IfRevision: &call(s, &mq.GetQueue, mq.GetQueueRequest{Queue: "q"}).Revision})
		require.Equal(t, []string{"skip 1 queue q", "create 3 message q/a", "consumed 3 message q/b"}, s.queue(write))
		require.Equal(t, []string{"overwrite 1 queue q", "create 3 message q/b"}, s.queue(overwrite))

		call(s, &mq.DeleteGroup, mq.DeleteGroupRequest{Queue: "q", Group: "b"})
		require.Equal(t, []string{"create 1 group q/b", "create 3 message q/b"}, s.queue(write))
	})
}

func TestExtractInterruptedRunRepeatsNoMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := start(t, func(c *configs.Config) { c.MQ.PublishRate = 2000 })
		s.createQueue("q", mq.QueueSpec{})
		var texts []string
		for i := range 1500 {
			texts = append(texts, strconv.Itoa(i))
		}
		s.publish(0, texts[:750]...)
		s.publish(0, texts[750:]...)
		s.backUp()
		call(s, &mq.DeleteQueue, mq.DeleteQueueRequest{Queue: "q"})
		s.Config.MQ.PublishRate = 100 // less than a batch
		_, _, err := s.App.Reload(s.Config)
		require.NoError(t, err)

		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		run, _ := s.newRun(write)
		run.Progress = func(n int) {
			if n > 0 {
				interrupt()
			}
		}
		require.Error(t, run.Queue(ctx, "q"))
		require.Equal(t, texts[:600], s.consume("", 600, mq.Ack))

		require.Equal(t, []string{"create 500 message q", "consumed 600 message q"}, s.queue(write))
		require.Equal(t, texts[600:], s.consume("", 1000, mq.Ack))
	})
}

func TestExtractLargestMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := start(t, func(c *configs.Config) { c.MQ.MaxMessageBytes = 8 << 20 })
		s.createQueue("q", mq.QueueSpec{})
		s.publish(0, "before", strings.Repeat("x", 8<<20-100), "after")
		s.backUp()
		call(s, &mq.Purge, mq.PurgeRequest{Queue: "q"})
		require.Equal(t, []string{"create 3 message q"}, s.queue(write))
	})
}

func TestExtractForeignAndMalformedMessagesAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := start(t)
		s.createQueue("q", mq.QueueSpec{})
		record := func(revision byte) []byte { return append([]byte{revision}, make([]byte, 11)...) }
		valid := mq.BackupMessage{Record: record(1), Message: make([]byte, 6)}
		restore := func(messages ...mq.BackupMessage) errs.Code {
			_, err := client.Call(t.Context(), s.client, &mq.RestoreMessages, &mq.RestoreMessagesRequest{Queue: "q", List: "queued", Messages: messages})
			return errs.CodeOf(err)
		}
		require.Equal(t, errs.InvalidArgument, restore(valid, valid))
		require.Equal(t, errs.InvalidArgument, restore(mq.BackupMessage{Record: valid.Record}))
		require.Equal(t, errs.InvalidArgument, restore(mq.BackupMessage{Message: valid.Message}))
		require.Equal(t, errs.FailedPrecond, restore(valid, mq.BackupMessage{Record: record(127), Message: valid.Message}))
		require.Empty(t, s.consume("", 1, mq.Ack))
	})
}

func TestExtractDeclaredQueue(t *testing.T) {
	s := start(t, func(c *configs.Config) { c.AMQP.Listen = loopback.Addr(t) })
	conn, err := amqp.Dial("amqp://" + s.Config.AMQP.Listen)
	require.NoError(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, ch.Tx())
	declare := func() {
		_, err := ch.QueueDeclare("q", true, false, false, false, amqp.Table{"x-max-priority": int16(20), "x-max-length-bytes": 99, "x-dead-letter-exchange": "amq.fanout"})
		require.NoError(t, err)
	}
	headers := amqp.Table{"n": int16(1)}
	publish := func(priority uint8) {
		require.NoError(t, ch.Publish("amq.headers", "a key", false, false, amqp.Publishing{Headers: headers, Priority: priority, CorrelationId: "c", Body: []byte("b")}))
		require.NoError(t, ch.TxCommit())
	}
	declare()
	require.NoError(t, ch.QueueBind("q", "", "amq.headers", false, headers))
	publish(1)
	publish(15)
	s.backUp()
	call(s, &mq.DeleteQueue, mq.DeleteQueueRequest{Queue: "q"})

	require.Equal(t, []string{"create 1 queue q", "create 1 group q", "create 1 binding amq.headers", "create 2 message q"}, s.queue(write))
	require.Empty(t, s.queue(write))
	declare()
	publish(12)
	for _, priority := range []uint8{15, 12, 1} {
		d, _, err := ch.Get("q", true)
		require.NoError(t, err)
		require.Equal(t, []any{priority, "amq.headers", "a key", headers, "c", "b"}, []any{d.Priority, d.Exchange, d.RoutingKey, d.Headers, d.CorrelationId, string(d.Body)})
	}
}

func TestExtractTheLastMessagesOfALostSite(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old, dir := start(t), t.TempDir()
		old.createQueue("q", mq.QueueSpec{})
		old.publish(0, "early")
		file, err := old.client.TakeBackup(t.Context(), client.BackupRequest{})
		require.NoError(t, err)
		defer file.Close()
		_, err = server.Recovery(t.Output(), nil, nil).RestoreFile(t.Context(), file, dir, recovery.Options{Hold: true})
		require.NoError(t, err)
		old.publish(0, "late")
		old.backUp()

		s := start(t, func(cfg *configs.Config) { cfg.Node.ID, cfg.Node.DataDir = "new", dir })
		s.past = old.past
		for _, want := range [][]string{{"early"}, {"late"}, nil} {
			require.Equal(t, want, s.consume("", 10, "ack"))
			s.queue(write)
		}
	})
}
