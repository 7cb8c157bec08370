package recovery_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/backup/objectstore"
	mq "nekoq/mq/api"
	"nekoq/services/backup/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// chosenSeed is taken out of the environment, because nodes would reject it as an unknown setting.
var chosenSeed = func() string {
	defer os.Unsetenv("NEKOQ_SEED")
	return os.Getenv("NEKOQ_SEED")
}()

// eventLog is the number of messages in an event log, so that a hole shows.
var eventLog = account{
	write: func(ctx context.Context, s *harness.Cluster, n string) error {
		m := client.NewMessageOf("", []byte(n))
		m.ID = n
		_, err := s.Client.MQ().Publish(ctx, "events", m)
		return err
	},
	read: func(ctx context.Context, s *harness.Cluster) (string, error) {
		count := 0
		req := &mq.LogRequest{Topic: "events", Max: 1000}
		for {
			page, err := client.Call(ctx, s.Client, &mq.ReadLog, req)
			if err != nil || len(page.Messages) == 0 {
				return strconv.Itoa(count), err
			}
			count += len(page.Messages)
			req.From = page.Next
		}
	},
}

// faultRun writes a ledger to a cluster whose store misbehaves.
type faultRun struct {
	*ledger
	random *rand.Rand
	site   *harness.Cluster
	faulty *faultyStore
	url    string            // through faulty
	direct objectstore.Store // the same objects, without faults

	clusterID string
	compared  int // restores that were compared with the ledger
}

func TestWhatTheStatusOffersIsRestoredFromAFaultyStore(t *testing.T) {
	t.Parallel()
	r := beginFaultRun(t)
	stop := r.writeTo(r.site)
	for round := range 3 {
		r.disturb(round == 1 /* withQuota */)
		r.restoreOffered(r.loseObject())
	}
	for _, kind := range []string{"error", "broken download", "quota"} {
		require.Positive(t, r.faulty.count(kind), kind)
	}

	// Once the store works, the newest write becomes restorable.
	r.faulty.set(0, -1)
	stop()
	end := time.Now()
	r.site.Eventually("a write after the ledger's last", func(ctx context.Context) error {
		_, err := r.site.Client.KV().Put(ctx, "end", nil)
		return err
	})
	r.awaitStatus(func(s *api.Status) bool { return !s.Periods[len(s.Periods)-1].To.Before(end) })
	r.restoreOffered(end)
	require.Positive(t, r.compared)
}

func beginFaultRun(t *testing.T) *faultRun {
	seed, err := strconv.ParseUint(cmp.Or(chosenSeed, "1"), 10, 64)
	require.NoError(t, err, "NEKOQ_SEED")
	t.Logf("NEKOQ_SEED=%d", seed)

	bucket := startStore(t)
	r := &faultRun{random: rand.New(rand.NewPCG(seed, 0)), faulty: startFaultyStore(t, bucket.Addr, rand.New(rand.NewPCG(seed, 1)))}
	r.url = bucket.URL(r.faulty.addr, "shop")
	r.direct, err = objectstore.Open(bucket.URL(bucket.Addr, "shop"), nil)
	require.NoError(t, err)
	t.Cleanup(r.direct.Close)

	r.site = harness.Prepare(t, bin, 1, "backup.url="+r.url, process.WithMQTT)
	r.site.Start()
	r.ledger = newLedger(r.site)
	r.accounts["event log"] = eventLog
	r.site.Eventually("the event log", func(ctx context.Context) error {
		_, err := r.site.Client.MQ().CreateTopic(ctx, "events", client.TopicSpec{Kind: "log", KeepAge: operation.Duration(time.Hour)})
		return err
	})
	r.clusterID = r.awaitStatus(func(*api.Status) bool { return true }).ClusterID
	return r
}

// disturb writes while the store fails.
func (r *faultRun) disturb(withQuota bool) {
	r.faulty.set(5+r.random.IntN(10), -1)
	r.advance(r.site)
	if withQuota {
		r.faulty.set(r.random.IntN(10), r.random.IntN(3))
		wait.For(r.t, "the store is full", func() bool { return r.faulty.count("quota") > 1 })
		r.advance(r.site)
		r.faulty.set(r.random.IntN(10), -1)
	}
	r.advance(r.site)
}

// loseObject deletes or truncates a full backup or a segment, and returns a time after that.
func (r *faultRun) loseObject() time.Time {
	ctx := r.t.Context()
	r.awaitStatus(func(*api.Status) bool { return true }) // an earlier loss has healed
	dir := []string{"base", "log", "log"}[r.random.IntN(3)]
	var names []string
	for object, err := range r.direct.List(ctx, r.clusterID+"/"+dir, "") {
		require.NoError(r.t, err)
		names = append(names, object.Name)
	}

	victim := names[len(names)/2+r.random.IntN((len(names)+1)/2)]
	r.t.Logf("losing %s", victim)
	if r.random.IntN(2) == 0 {
		require.NoError(r.t, r.direct.Delete(ctx, victim))
	} else {
		require.NoError(r.t, r.direct.Put(ctx, victim, strings.NewReader("age-"), 4))
	}
	return time.Now()
}

// awaitStatus returns a status that offers something, and that is accepted.
func (r *faultRun) awaitStatus(accept func(*api.Status) bool) (status *api.Status) {
	r.site.Eventually("the status", func(ctx context.Context) (err error) {
		status, err = client.Call(ctx, r.site.Client, &api.GetStatus, &api.ListRequest{})
		if err == nil && (len(status.Periods) == 0 || !accept(status)) {
			err = fmt.Errorf("%+v", status)
		}
		return err
	})
	return status
}

// restoreOffered waits for a status that was measured after a time. It restores the end of each period, and one
// moment at random.
func (r *faultRun) restoreOffered(after time.Time) {
	status := r.awaitStatus(func(s *api.Status) bool { return s.CheckedAt.After(after) })
	for _, p := range status.Periods {
		r.restore(p.To)
	}
	p := status.Periods[r.random.IntN(len(status.Periods))]
	r.restore(p.From.Add(time.Duration(r.random.Float64() * float64(p.To.Sub(p.From)))))
}

// restore restores a moment through the faults, and compares it with the ledger.
func (r *faultRun) restore(moment time.Time) {
	r.faulty.set(2+r.random.IntN(4), -1)
	original := r.site.Nodes[0]
	restored := harness.Prepare(r.t, bin, 0, process.WithMQTT)
	node := restored.Nodes[0]
	key := filepath.Join(original.Dir, "secrets", "cluster.key")
	r.t.Log(restored.MustNekoq("restore", r.url, "--key", key, "--data-dir", node.Dir, "--at", moment.Format(time.RFC3339Nano)))

	// The moment may be that of a full backup, whose snapshot is a little older than its name.
	from := moment.Add(-2 * time.Second)
	for name := range r.accounts {
		if r.countUntil(r.acked, name, from) == 0 {
			return // the account may not exist yet
		}
	}
	node.Token = original.Token
	restored.Start()
	defer node.Kill()
	r.checkAccounts(restored, from, moment.Add(5*time.Millisecond))
	r.compared++
}
