package server_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	numgen "nekoq/numgen/api"
	pipelines "nekoq/pipelines/api"
	scheduling "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/backup"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/localswitch"
	"nekoq/services/operation"
	"nekoq/services/peer"
	"nekoq/services/peer/trust"
	"nekoq/services/seal"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// startSwitch starts a LocalSwitch with a data directory and, on the real clock, with NATS. It can be
// stopped before the test ends.
func startSwitch(t *testing.T, dir string, change func(*configs.Config)) (sw *localswitch.Switch, stop func()) {
	t.Helper()
	sw, err := localswitch.Start(t.Context(), localswitch.Options{DataDir: dir, Change: func(cfg *configs.Config) {
		if virtual.Network(t) != nil {
			cfg.NATS.Listen = ""
		}
		if change != nil {
			change(cfg)
		}
	}})
	require.NoError(t, err)
	var once sync.Once
	stop = func() {
		once.Do(func() {
			ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
			defer cancel()
			assert.NoError(t, sw.Stop(ctx))
		})
	}
	t.Cleanup(stop)
	return sw, stop
}

// natsDialer lets NATS clients in without a port.
type natsDialer struct{ *server.App }

func (d natsDialer) InProcessConn() (net.Conn, error) { return d.DialNATS(context.Background()) }

func jetStream(t *testing.T, sw *localswitch.Switch) (jetstream.JetStream, func()) {
	t.Helper()
	nc, err := nats.Connect("nats://in-process", nats.InProcessServer(natsDialer{sw.App()}), nats.Timeout(wait.Timeout), nats.MaxReconnects(0))
	require.NoError(t, err)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(wait.Timeout))
	require.NoError(t, err)
	return js, nc.Close
}

func takeBackup(t *testing.T, c *client.Client) []byte {
	t.Helper()
	b, err := c.TakeBackup(wait.Context(t), client.BackupRequest{})
	require.NoError(t, err)
	defer b.Close()
	file, err := io.ReadAll(b)
	require.NoError(t, err)
	require.Positive(t, b.Total)
	return file
}

func verifyBackup(t *testing.T, file []byte) (*api.Checked, error) {
	t.Helper()
	scratch := t.TempDir()
	checked, err := server.Recovery(io.Discard, nil, nil).Verify(t.Context(), bytes.NewReader(file), scratch)
	require.Empty(t, fileNames(t, scratch))
	return checked, err
}

func restoreBackup(t *testing.T, file []byte, dir string) (*api.Restored, error) {
	t.Helper()
	return server.Recovery(io.Discard, nil, nil).RestoreFile(t.Context(), bytes.NewReader(file), dir, recovery.Options{Hold: true})
}

func fileNames(t *testing.T, dir string) (all []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

// generators are one of each way to make ids.
var generators = []string{"sequence", "segment", "snowflake", "id128", "uuidv7", "ulid"}

// drawn are ids that were given out. They grow, so the next ones must be greater.
type drawn map[string]string

func (d drawn) draw(t *testing.T, c *client.Client) {
	t.Helper()
	for _, kind := range generators {
		ids, err := c.Numgen().IDs(t.Context(), kind, 100)
		require.NoError(t, err)
		require.Greater(t, sortable(ids[0]), sortable(d[kind]), kind)
		d[kind] = ids[len(ids)-1]
	}
}

func sortable(id string) string { return fmt.Sprintf("%40s", id) }

func acquire(t *testing.T, c *client.Client, name string) *client.Lock {
	t.Helper()
	session, err := c.Leases().Session(t.Context(), time.Hour)
	require.NoError(t, err)
	t.Cleanup(session.Abandon)
	lock, err := c.Locks().Acquire(t.Context(), session, name, "me")
	require.NoError(t, err)
	return lock
}

// seedServices stores data in every service. None of it changes in the background during the test.
func seedServices(t *testing.T, sw *localswitch.Switch) (lock *client.Lock) {
	t.Helper()
	c, ctx := sw.Client(), wait.Context(t)
	for i := range 300 {
		_, err := c.KV().Put(ctx, fmt.Sprintf("many/%d", -i), bytes.Repeat([]byte("v"), i))
		require.NoError(t, err)
	}
	for _, kind := range generators {
		_, err := c.Numgen().Create(ctx, numgen.CreateRequest{Name: kind, Kind: kind})
		require.NoError(t, err)
	}

	_, err := c.Areas().Create(ctx, "shop", "", "")
	require.NoError(t, err)
	_, err = c.Transact(ctx, client.ConfigStep("shop", "web", "limits", []byte("most = 3")))
	require.NoError(t, err)
	_, err = c.Naming().Register(ctx, client.Registration{Service: "orders", InstanceSpec: client.InstanceSpec{Addresses: []string{"192.0.2.1"}, Port: 80, Persistent: true}})
	require.NoError(t, err)
	_, err = c.Jobs().Set(ctx, "", "report", client.JobSpec{
		Schedule: &scheduling.Schedule{Every: operation.Duration(time.Hour)}, Target: client.JobTarget{Worker: &scheduling.WorkerTarget{Queue: "reports"}},
	})
	require.NoError(t, err)

	_, err = c.Pipelines().Apply(ctx, "unassigned", client.PipelineSpec{
		Source: pipelines.Source{File: &pipelines.FileSource{Path: "in"}}, Sink: pipelines.Sink{File: &pipelines.FileSink{Path: "out"}},
	}, client.ApplyPipelineOptions{})
	require.NoError(t, err)

	// A consumer has received the first message and will never acknowledge it.
	_, err = c.MQ().CreateTopic(ctx, "mail", client.TopicSpec{})
	require.NoError(t, err)
	_, err = c.MQ().CreateQueue(ctx, "mailer", client.QueueSpec{})
	require.NoError(t, err)
	_, err = c.MQ().Bind(ctx, client.Binding{Topic: "mail", Queue: "mailer"})
	require.NoError(t, err)
	_, err = c.MQ().Publish(ctx, "mail", client.NewMessageOf("", []byte("first")), client.NewMessageOf("", []byte("second")))
	require.NoError(t, err)
	taken, err := c.MQ().Take(ctx, client.TakeMessages{Queue: "mailer", AckWait: operation.Duration(time.Second)})
	require.NoError(t, err)
	require.Len(t, taken, 1)

	lock = acquire(t, c, "door")

	js, end := jetStream(t, sw)
	defer end()
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "own", Subjects: []string{"own.>"}})
	require.NoError(t, err)
	for i := range 100 {
		_, err := js.Publish(ctx, "own.thing", []byte(strconv.Itoa(i)))
		require.NoError(t, err)
	}
	_, err = js.CreateConsumer(ctx, "own", jetstream.ConsumerConfig{Durable: "reader", AckPolicy: jetstream.AckExplicitPolicy})
	require.NoError(t, err)
	return lock
}

// changedByRestore lists the tables that a restore or a node's start changes. Each gains at most one row,
// or loses the rows whose holders no longer exist. numgen_meta also gains one for each counter.
var changedByRestore = map[string]bool{
	"audit_blocks": true, "audit_meta": true, "lease_clock": true, "lease_leases": true, "lease_attached": true, "sessions": true, "system": true,
	"auth_meta": true, "conf_items": true,
	"jobs_holders": true, "jobs_plans": true, "jobs_due": true, "jobs_numbers": true,
	"numgen_counters": true, "numgen_meta": true, "numgen_segment_holders": true, "numgen_workers": true, "numgen_holders": true,
	"warehouse_kv": true, "warehouse_log": true, "warehouse_meta": true,
}

// A backup taken under load has all services at one revision. The restored node never reissues a value
// that was issued after the backup.
func TestBackupUnderLoadIsRestored(t *testing.T) {
	t.Parallel()
	old, stop := startSwitch(t, t.TempDir(), nil)
	c, ids := dial(t, old.App(), ""), drawn{}
	lock := seedServices(t, old)
	ids.draw(t, c)

	// Pairs are written at one revision each, before and while the backup is taken.
	ctx, enough := context.WithCancel(t.Context())
	defer enough()
	var load sync.WaitGroup
	written := make(chan struct{}, 1)
	load.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			value := []byte(strconv.Itoa(i))
			_, err := c.KV().Txn().Then(client.OpPut("pair/a", value), client.OpPut("pair/b", value), client.OpPut(fmt.Sprintf("many/%d", i), value)).Commit(t.Context())
			assert.NoError(t, err)
			select {
			case written <- struct{}{}:
			default:
			}
		}
	})
	<-written
	file := takeBackup(t, c)
	enough()
	load.Wait()

	// Values issued after the backup are lost, and must not be issued again.
	ids.draw(t, c)
	last, err := c.KV().Put(t.Context(), "lost", nil)
	require.NoError(t, err)
	late := acquire(t, c, "late")
	require.NoError(t, c.Close())
	stop()

	before, err := verifyBackup(t, file)
	require.NoError(t, err)
	rows := map[string]uint64{}
	for _, s := range before.Services {
		rows[s.Name] = s.Rows
	}
	for _, service := range []string{"numgen", "warehouse", "areas", "config", "naming", "mq", "scheduling", "pipelines", "leases"} {
		require.Positive(t, rows[service], "%s: %v", service, rows)
	}
	own := func(all []api.Stream) (messages uint64) {
		for _, s := range all {
			if s.Name == "own" {
				messages = s.Messages
			}
		}
		return messages
	}
	require.EqualValues(t, 100, own(before.Streams))

	dir := filepath.Join(t.TempDir(), "new")
	restored, err := restoreBackup(t, file, dir)
	require.NoError(t, err)
	require.Greater(t, restored.Revision, late.Token)
	require.EqualValues(t, 100, own(restored.Streams))
	_, err = restoreBackup(t, file, dir)
	require.True(t, errs.Has(err, errs.Conflict), err)
	require.ErrorContains(t, err, "not empty")

	// All rows are the same but those that a restore has to change.
	fresh, _ := startSwitch(t, dir, nil)
	c = dial(t, fresh.App(), "")
	after, err := verifyBackup(t, takeBackup(t, c))
	require.NoError(t, err)
	for i, s := range before.Services {
		for j, table := range s.Tables {
			now := after.Services[i].Tables[j]
			if !changedByRestore[table.Name] {
				require.Equal(t, table, now)
			}
			if table.Name == "numgen_meta" {
				table.Rows += 2 // the sequence and the segment
			}
			if table.Name == "system" {
				table.Rows++ // the hold
			}
			require.LessOrEqual(t, now.Rows, table.Rows+1, table.Name)
		}
	}
	a, err := c.KV().Get(t.Context(), "pair/a")
	require.NoError(t, err)
	b, err := c.KV().Get(t.Context(), "pair/b")
	require.NoError(t, err)
	require.Equal(t, a.Value, b.Value)
	require.Equal(t, a.ModRevision, b.ModRevision)

	// Ids, revisions and fencing tokens go on above what was lost.
	ids.draw(t, c)
	next, err := c.KV().Put(t.Context(), "new", nil)
	require.NoError(t, err)
	require.Greater(t, next.Revision, last.Revision)
	_, err = c.KV().Watch(t.Context(), "", client.AfterRevision(last.Revision))
	require.True(t, errs.Has(err, errs.Compacted), err)
	held, err := c.Locks().Holder(t.Context(), "door")
	require.NoError(t, err)
	require.Equal(t, lock.Token, held.Token, "the lease starts with its full TTL")
	require.NoError(t, c.Leases().Revoke(t.Context(), held.Lease))
	require.Greater(t, acquire(t, c, "door").Token, late.Token)

	// The unacknowledged message is redelivered, the job waits for its next run, and the stream exists
	// with its consumer.
	var texts []string
	for len(texts) < 2 {
		messages, err := c.MQ().Take(t.Context(), client.TakeMessages{Queue: "mailer", Max: 2, Wait: operation.Duration(time.Minute)})
		require.NoError(t, err)
		require.NotEmpty(t, messages)
		for _, m := range messages {
			texts = append(texts, string(m.Data))
		}
	}
	require.ElementsMatch(t, []string{"first", "second"}, texts)
	job, err := c.Jobs().Get(t.Context(), "", "report")
	require.NoError(t, err)
	require.Zero(t, job.State.Running)
	require.Empty(t, job.State.LastRun)
	js, end := jetStream(t, fresh)
	defer end()
	reader, err := js.Consumer(t.Context(), "own", "reader")
	require.NoError(t, err)
	m, err := reader.Next(jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(t, err)
	require.Equal(t, "0", string(m.Data()))
}

// Restoring a damaged file leaves the directory empty, so that another backup can be restored into it.
func TestDamagedBackupRestoresNothing(t *testing.T) {
	sw, _ := startSwitch(t, t.TempDir(), nil)
	_, err := sw.Client().KV().Put(wait.Context(t), "a", []byte("b"))
	require.NoError(t, err)
	js, end := jetStream(t, sw)
	defer end()
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "own", Subjects: []string{"own"}})
	require.NoError(t, err)
	file := takeBackup(t, sw.Client())

	altered := bytes.Clone(file)
	altered[len(altered)-100] ^= 1
	for what, bad := range map[string][]byte{"the backup is truncated": file[:len(file)-1], "damaged": altered} {
		_, err := verifyBackup(t, bad)
		require.ErrorContains(t, err, what)

		dir := t.TempDir()
		_, err = restoreBackup(t, bad, dir)
		require.ErrorContains(t, err, what)
		require.Empty(t, fileNames(t, dir))
		_, err = restoreBackup(t, file, dir)
		require.NoError(t, err)
	}

	// A directory that holds any file of a node is left unchanged.
	full := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(full, "state.db"), []byte("mine"), 0o600))
	_, err = restoreBackup(t, file, full)
	require.True(t, errs.Has(err, errs.Conflict), err)
	require.Equal(t, []string{"state.db"}, fileNames(t, full))
}

// Backups are taken automatically, old ones are deleted, and an unwritable directory is reported as
// needing attention.
func TestBackupsOnASchedule(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "backups")
		sw, stop := startSwitch(t, "", func(cfg *configs.Config) { cfg.Backup.Dir, cfg.Backup.Keep = dir, 2 })
		c := sw.Client()
		list := func() *api.Backups {
			b, err := client.Call(t.Context(), c, &api.List, &api.ListRequest{})
			require.NoError(t, err)
			return b
		}
		wait.For(t, "the first backup", func() bool { return len(list().Files) == 1 }) // the first is due at once
		first := list().Files[0]
		require.NotNil(t, list().Next)

		for range 2 {
			time.Sleep(time.Second) // files are named by their time
			_, err := client.Call(t.Context(), c, &api.Save, &api.SaveRequest{})
			require.NoError(t, err)
		}
		kept := list().Files
		require.Len(t, kept, 2)
		require.NotContains(t, kept, first)
		require.Len(t, fileNames(t, dir), 2)
		file, err := os.ReadFile(filepath.Join(dir, kept[0].Name))
		require.NoError(t, err)
		checked, err := verifyBackup(t, file)
		require.NoError(t, err)
		require.Equal(t, kept[0].Manifest, checked.Manifest)

		// The directory's path is taken by something else.
		require.NoError(t, os.RemoveAll(dir))
		require.NoError(t, os.WriteFile(dir, nil, 0o600))
		_, err = client.Call(t.Context(), c, &api.Save, &api.SaveRequest{})
		require.ErrorContains(t, err, dir)
		res, err := sw.HTTPClient().Get("http://nekoq/v1/system/attention")
		require.NoError(t, err)
		defer res.Body.Close()
		notices, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Contains(t, string(notices), "backup_failed")
		stop()
	})
}

// Over HTTP a backup is a file download that reports how much it contains.
func TestBackupOverHTTP(t *testing.T) {
	sw := localswitch.ForTest(t)
	res, err := sw.HTTPClient().Get("http://nekoq/v1/system/backup?no_streams=true")
	require.NoError(t, err)
	defer res.Body.Close()
	require.Equal(t, "application/octet-stream", res.Header.Get("Content-Type"))
	require.NotEmpty(t, res.Header.Get("Nekoq-Backup-Bytes"))
	file, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.True(t, strings.HasPrefix(string(file), "NQBACKUP"))
	checked, err := verifyBackup(t, file)
	require.NoError(t, err)
	require.Equal(t, "localswitch", checked.Manifest.ClusterID)
}

func TestRestoreWithoutTheKeyNeedsAttention(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old, _ := startSwitch(t, "", nil)
		item := client.ConfAddress{Area: "default", Group: "shop", Key: "password"}
		_, err := old.Client().Conf().Publish(t.Context(), client.ConfPublish{Address: item, Bytes: []byte("sesame"), Secret: new(true)})
		require.NoError(t, err)
		key := server.Find[*seal.Keyring](old.App()).Keys()[0]

		dir := t.TempDir()
		_, err = restoreBackup(t, takeBackup(t, old.Client()), dir)
		require.NoError(t, err)
		restored, _ := startSwitch(t, dir, nil)
		namesKey := func() bool {
			res, err := restored.HTTPClient().Get("http://nekoq/v1/system/attention")
			require.NoError(t, err)
			defer res.Body.Close()
			notices, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			return bytes.Contains(notices, []byte("cluster key "+key.ID()))
		}
		wait.For(t, "a notice names the missing key", namesKey)

		server.Find[*seal.Keyring](restored.App()).Add(key)
		wait.For(t, "the notice is gone", func() bool { return !namesKey() })
	})
}

func TestACopyThatOvertakesItsLineNeedsAttention(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old, _ := startSwitch(t, "", nil)
		require.Less(t, serveBody(old.App(), "POST", "/v1/numgen/generators", strings.NewReader(`{"name":"orders","kind":"sequence"}`)).Code, 300)

		dir := t.TempDir()
		_, err := restoreBackup(t, takeBackup(t, old.Client()), dir)
		require.NoError(t, err)
		restored, _ := startSwitch(t, dir, nil)
		isReported := func() bool {
			return strings.Contains(serveBody(restored.App(), "GET", "/v1/system/attention", nil).Body.String(), "ids_ahead_of_restore")
		}
		require.False(t, isReported())

		for range 3 {
			require.Equal(t, 200, serveBody(restored.App(), "POST", "/v1/numgen/generators/orders/ids", strings.NewReader(`{"count":10000}`)).Code)
		}
		wait.For(t, "a notice names the generator", isReported)

		time.Sleep(time.Minute)
		require.False(t, isReported(), "the line has passed the burst")
	})
}

// electing is a JetStream that has no leader at first, and then none for one stream.
type electing struct {
	backup.Streams
	asked int
}

func (e *electing) ListStreams(context.Context) ([]api.Stream, []string, error) {
	switch e.asked++; e.asked {
	case 1, 2:
		return nil, nil, errs.New(errs.Unavailable, "no leader")
	case 3:
		return nil, []string{"orders"}, nil
	}
	return nil, nil, nil
}

func TestBackupWaitsForJetStreamOrSaysWhy(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw, _ := startSwitch(t, "", nil)
		js := &electing{}
		server.Find[*backup.Service](sw.App()).Streams = func() backup.Streams { return js }

		stale, err := sw.Client().TakeBackup(t.Context(), client.BackupRequest{Stale: true})
		require.NoError(t, err)
		defer stale.Close()
		_, err = io.ReadAll(stale)
		require.ErrorContains(t, err, "no leader; use --no-streams")

		takeBackup(t, sw.Client())
		require.Equal(t, 4, js.asked)

		// One that does not wait names what it lacks.
		js.asked = 2
		partial, err := sw.Client().TakeBackup(t.Context(), client.BackupRequest{Stale: true, AllowIncomplete: true})
		require.NoError(t, err)
		defer partial.Close()
		checked, err := server.Recovery(io.Discard, nil, nil).Verify(t.Context(), partial, t.TempDir())
		require.NoError(t, err)
		require.Equal(t, []string{"orders"}, checked.Manifest.LeftOut)
	})
}

func TestRestoreBesideOldSecrets(t *testing.T) {
	dir := t.TempDir()
	old := trust.Founder{DataDir: dir, NodeID: "n1", Now: time.Now()}
	_, _, err := old.Found()
	require.NoError(t, err)
	require.NoError(t, os.Remove(filepath.Join(dir, peer.IdentityFile)))
	_, err = restoreBackup(t, takeBackup(t, localswitch.ForTest(t).Client()), dir)
	require.NoError(t, err)

	// It does not start as the old cluster.
	cfg := configs.Default()
	cfg.Mode, cfg.Node.ID, cfg.Node.DataDir, cfg.Node.Advertise = configs.ModeCluster, "n1", dir, "127.0.0.1"
	node, err := server.New(cfg, server.Deps{Log: io.Discard, InProcess: true})
	require.NoError(t, err)
	require.ErrorContains(t, node.Start(t.Context()), "certificates of the old cluster")

	// A key that was copied in is closed to others.
	key := filepath.Join(dir, trust.Folder, seal.FileName)
	require.NoError(t, os.Chmod(key, 0o644))
	startSwitch(t, dir, nil)
	info, err := os.Stat(key)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, info.Mode().Perm())
}

func TestABackupStartsAtTheFirstEndpointThatResponds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		cfg := c.ClientConfig()
		c.Nodes[0].Stop()
		c.Leader()
		for range 10 { // each client orders the endpoints anew
			takeBackup(t, nodes.Connect(t, cfg))
		}
	})
}
