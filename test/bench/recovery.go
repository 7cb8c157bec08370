package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/client"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/recovery"
	"nekoq/internal/sleep"
	"nekoq/services/backup/api"
	"nekoq/services/peer/trust"
	"nekoq/services/seal"
	"nekoq/services/testkit/process"
	"nekoq/test/seaweed"
)

// recoveryBench measures the continuous backup to SeaweedFS, which shares the machine.
type recoveryBench struct {
	*settings
	store   *seaweed.Store
	keyFile string
}

func (s *settings) measureRecovery(ctx context.Context) error {
	store, err := seaweed.Start(ctx, filepath.Join(s.dir, "store"))
	if err != nil {
		return err
	}
	defer store.Kill()
	b := recoveryBench{s, store, filepath.Join(s.dir, "cluster.key")}
	if err := seal.NewKeyring(seal.NewKey()).Save(b.keyFile); err != nil {
		return err
	}

	for _, part := range []struct {
		name    string
		nodes   int
		measure func(ctx context.Context, neko *nekoqSide, url string) error
	}{{"writes", 3, b.writes}, {"event-logs", 3, b.eventLogs}, {"idle", 3, b.idle}, {"promotion", 1, b.promotion}} {
		if !s.opSelected(part.name) {
			continue
		}
		url := store.URL(store.Addr, part.name)
		neko, err := s.startCluster(ctx, part.name, part.nodes, "backup.url="+url, "secrets.key_file="+b.keyFile)
		if err != nil {
			return err
		}
		if err = awaitFullBackup(ctx, neko); err == nil {
			err = part.measure(ctx, neko, url)
		}
		neko.close()
		if err != nil {
			return err
		}
	}
	return nil
}

func awaitFullBackup(ctx context.Context, neko *nekoqSide) error {
	return process.Until(ctx, 5*time.Minute, func(ctx context.Context) error {
		s, err := client.Call(ctx, neko.c, &api.GetStatus, &api.ListRequest{})
		if err == nil && s.LastFull == nil {
			err = fmt.Errorf("no full backup yet: %+v", s)
		}
		return err
	})
}

// writes compares puts with and without the backup, and then replays the first half of their log, and all of it.
func (b recoveryBench) writes(ctx context.Context, with *nekoqSide, url string) error {
	const clients = 64
	without, err := b.startCluster(ctx, "without", 3)
	if err != nil {
		return err
	}
	defer without.close()

	printHeader("puts of 256 random bytes, three nodes; ratio: with the continuous backup to without")
	var runs [2][]measurement
	var memory [2]int64
	var puts atomic.Int64
	var replays []string
	for round := range 2 * b.rounds {
		for turn := range 2 {
			i := (round + turn) % 2
			neko := []*nekoqSide{with, without}[i]
			m, err := runLoad(ctx, clients, b.duration, func(ctx context.Context, worker, n int) error {
				puts.Add(int64(1 - i))
				return neko.put(ctx, key(worker, n), randomBytes(256))
			}, neko.cpu)
			if err != nil {
				return err
			}
			runs[i], memory[i] = append(runs[i], m), memory[i]+largestNode(neko)
			pause(ctx, 4*time.Second) // its last upload and commit must not slow the other side
		}

		if (round+1)%b.rounds == 0 {
			took, peak, err := b.restore(ctx, url)
			if err != nil {
				return err
			}
			rate := float64(puts.Load()) / took.Seconds()
			replays = append(replays, fmt.Sprintf("replay of %d puts: %.0f/s, %.1f times the write rate, with %d MiB",
				puts.Load(), rate, rate/medianByRate(runs[0]).rate(), peak>>20))
		}
	}

	printMedians("put, Go client", clients, [2]string{"with", "without"}, runs)
	n := int64(2 * b.rounds)
	fmt.Printf("mean memory of the largest node: %d MiB with, %d MiB without\n%s\n%s\n", memory[0]/n>>20, memory[1]/n>>20, replays[0], replays[1])
	return nil
}

// eventLogs compares publishes to an event log with and without the backup, singly and in batches.
func (b recoveryBench) eventLogs(ctx context.Context, with *nekoqSide, _ string) error {
	const topic = "events"
	without, err := b.startCluster(ctx, "without-logs", 3)
	if err != nil {
		return err
	}
	defer without.close()

	sides := [2]*nekoqSide{with, without}
	for _, neko := range sides {
		err := process.Until(ctx, time.Minute, func(ctx context.Context) error { // JetStream elects a leader of its own
			_, err := neko.c.MQ().CreateTopic(ctx, topic, client.TopicSpec{Kind: "log"})
			return err
		})
		if err != nil {
			return err
		}
		if err := process.Until(ctx, time.Minute, func(ctx context.Context) error { return neko.placeLeaders(ctx, topic) }); err != nil {
			return err
		}
	}

	printHeader("publishes of 256 random bytes to an event log, three nodes; ratio: with the continuous backup to without")
	for _, row := range []struct {
		name           string
		clients, batch int
	}{{"event log, Go client", 64, 1}, {"event log, batches of 100", 8, 100}} {
		runs, err := b.alternate(ctx, sides, row.name, row.clients, func(ctx context.Context, neko *nekoqSide) error {
			messages := make([]client.NewMessage, row.batch)
			for i := range messages {
				messages[i] = client.NewMessageOf("", randomBytes(256))
			}
			_, err := neko.c.MQ().Publish(ctx, topic, messages...)
			return err
		})
		if err != nil {
			return err
		}
		printMedians(row.name, row.clients, [2]string{"with", "without"}, runs)
	}

	// A backup that has fallen behind would cost too little.
	s, err := client.Call(ctx, with.c, &api.GetStatus, &api.ListRequest{})
	if err == nil && (s.EventLogs == nil || s.EventLogs.Lag > 0 || s.EventLogs.Gap) {
		err = fmt.Errorf("the backup of the event log has not kept up: %+v", s.EventLogs)
	}
	return err
}

// placeLeaders makes the first node lead the cluster, and the second an event log. Each hop between them costs
// more than the backup, so both sides need the same.
func (s *nekoqSide) placeLeaders(ctx context.Context, topic string) error {
	if err := s.leadAtFirst(ctx); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := dialNATS(ctx, s.nodes[0].NATS)
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}

	stream, err := js.Stream(ctx, topic)
	if err != nil || leaderName(stream.CachedInfo().Cluster) == s.nodes[1].ID {
		return err
	}
	_, err = conn.RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN."+topic, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, s.nodes[1].ID))
	return errors.Join(errOtherLeader, err)
}

// alternate runs an operation on two clusters in turns.
func (b recoveryBench) alternate(
	ctx context.Context, sides [2]*nekoqSide, row string, clients int, op func(context.Context, *nekoqSide) error,
) (runs [2][]measurement, _ error) {
	observers := [2]observer{b.serverProfiler(ctx, sides[0], row), unobserved}
	for round := range 2 * b.rounds {
		for turn := range 2 {
			i := (round + turn) % 2
			call := func(ctx context.Context, _, _ int) error { return op(ctx, sides[i]) }
			m, err := runObservedLoad(ctx, clients, b.duration, call, sides[i].cpu, observers[i])
			if err != nil {
				return runs, err
			}
			runs[i] = append(runs[i], m)
			pause(ctx, 4*time.Second) // its last upload must not slow the other side
		}
	}
	return runs, nil
}

func randomBytes(n int) []byte {
	b := make([]byte, 0, n)
	for len(b) < n {
		b = binary.LittleEndian.AppendUint64(b, rand.Uint64())
	}
	return b[:n]
}

func largestNode(neko *nekoqSide) (largest int64) {
	for _, n := range neko.nodes {
		_, anon := n.Memory()
		largest = max(largest, anon)
	}
	return largest
}

// restore returns the duration of a whole restore, and its peak of anonymous memory.
func (b recoveryBench) restore(ctx context.Context, url string) (took time.Duration, peak int64, err error) {
	dir, began := filepath.Join(b.dir, "replayed"), time.Now()
	defer func() { _ = os.RemoveAll(dir) }()
	p, err := process.Start(b.dir, "restore", nil, b.nekoq, "restore", url, "--key", b.keyFile, "--data-dir", dir)
	if err != nil {
		return 0, 0, err
	}
	defer p.Kill()

	for ctx.Err() == nil && sleep.Unless(p.Done(), 20*time.Millisecond) {
		_, anon := p.Memory()
		peak = max(peak, anon)
	}
	if ctx.Err() != nil || p.ExitCode() != 0 {
		return 0, 0, errors.New("restore: " + p.Logs())
	}
	return time.Since(began), peak, nil
}

// idle counts the objects that a cluster stores while a client only holds a lease.
func (b recoveryBench) idle(ctx context.Context, neko *nekoqSide, url string) error {
	const period = 2 * time.Minute
	session, err := neko.c.Leases().Session(ctx, 10*time.Second)
	if err != nil {
		return err
	}
	defer session.Abandon()

	pause(ctx, 15*time.Second)
	before, err := countObjects(ctx, url)
	if err != nil {
		return err
	}
	pause(ctx, period)
	after, err := countObjects(ctx, url)
	fmt.Printf("an idle cluster stores %d objects in %s\n", after-before, period)
	return err
}

func countObjects(ctx context.Context, url string) (n int, _ error) {
	store, err := objectstore.Open(url, nil)
	if err != nil {
		return 0, err
	}
	defer store.Close()
	clusters, err := store.Dirs(ctx)
	for _, cluster := range clusters {
		for _, err := range store.List(ctx, cluster, "") {
			if err != nil {
				return 0, err
			}
			n++
		}
	}
	return n, err
}

// promotion measures how far a standby is behind, and the time from a handover until the new site is ready.
func (b recoveryBench) promotion(ctx context.Context, neko *nekoqSide, url string) error {
	site, err := process.NewNekoq(process.Options{Bin: b.nekoq, Dir: b.dir, Nodes: 1})
	if err != nil {
		return err
	}
	first := site[0]
	follower, err := process.Start(b.dir, "standby", nil, b.nekoq, "standby", "follow", url, "--key", b.keyFile, "--data-dir", first.Dir)
	if err != nil {
		return err
	}
	defer follower.Kill()
	if err := b.fillForBackup(ctx, neko); err != nil {
		return err
	}

	var worst time.Duration
	for i := range 11 {
		lag, err := standbyLag(ctx, neko, first.Dir)
		if err != nil {
			return err
		}
		if i > 0 { // the first includes the fill
			worst = max(worst, lag)
		}
		pause(ctx, time.Duration(i)*100*time.Millisecond)
	}

	began := time.Now()
	if out, err := exec.CommandContext(ctx, b.nekoq, "cluster", "handover", "--endpoints", neko.nodes[0].Native).CombinedOutput(); err != nil {
		return fmt.Errorf("handover: %w: %s", err, out)
	}
	handedOver := time.Now()
	if err := promote(ctx, first); err != nil {
		return err
	}
	defer first.Kill()
	if err := first.Ready(ctx, time.Minute); err != nil {
		return err
	}

	fmt.Printf("with %d MiB of state: the standby has a write after at most %.1f s; handover %.1f s; promotion until ready %.1f s\n",
		b.backupMiB, worst.Seconds(), handedOver.Sub(began).Seconds(), time.Since(handedOver).Seconds())
	return nil
}

// promote promotes the standby in a node's directory, and starts the node.
func promote(ctx context.Context, n *process.Nekoq) error {
	out, err := n.Enter(ctx, "promote", "--nodes", "1")
	if err != nil {
		return err
	}
	var created struct {
		RootToken string `json:"root_token"`
	}
	ca, err := os.ReadFile(filepath.Join(n.Dir, trust.Folder, trust.AuthorityFile))
	if err := errors.Join(err, json.Unmarshal(out, &created)); err != nil {
		return err
	}

	n.Token, n.TLS = created.RootToken, &tls.Config{RootCAs: x509.NewCertPool()}
	n.TLS.RootCAs.AppendCertsFromPEM(ca)
	return n.Start()
}

// standbyLag returns how long a write takes to reach the standby in dir.
func standbyLag(ctx context.Context, neko *nekoqSide, dir string) (time.Duration, error) {
	revision, err := neko.c.Transact(ctx, neko.c.KV().Txn().Then(client.OpPut("probe", nil)).Step())
	if err != nil {
		return 0, err
	}
	written := time.Now()
	err = process.Until(ctx, 10*time.Minute, func(context.Context) error {
		s, err := recovery.ReadStandby(dir)
		if err == nil && s.Revision < revision {
			err = fmt.Errorf("the standby is at revision %d of %d: %s", s.Revision, revision, s.Error)
		}
		return err
	})
	return time.Since(written), err
}
