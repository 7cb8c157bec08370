package binary_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// streamDisks is a secure cluster on small disks, with streams that a test can fill and empty.
type streamDisks struct {
	*cluster
	js jetstream.JetStream
}

const (
	streamReserve = 32 << 20
	streamMessage = 256 << 10
	streamBytes   = 16 * streamMessage // what each log and stream gets before the disks fill
)

func startStreamDisks(t *testing.T) *streamDisks {
	c := prepareCluster(t, 3, process.StableLeader(fmt.Sprint("cluster.disk_reserve_bytes=", streamReserve), "cluster.wal_segment_bytes=262144")...)
	for _, n := range c.Nodes {
		mountDisk(t, n.Dir, 256<<20)
	}
	c.Start()

	js, err := jetstream.New(connectNATS(t, c.Nodes[0], c.Nodes[0].NATS))
	require.NoError(t, err)
	return &streamDisks{c, js}
}

// retry repeats a JetStream request, which gets no response during an election.
func (s *streamDisks) retry(what string, try func(ctx context.Context) error) {
	s.T.Helper()
	wait.NoError(s.T, what, func() error {
		ctx, cancel := context.WithTimeout(s.T.Context(), 2*time.Second)
		defer cancel()
		return try(ctx)
	})
}

func (s *streamDisks) publish(subject string, bytes int) {
	s.T.Helper()
	body := []byte(randomText(streamMessage))
	for range bytes / streamMessage {
		s.retry("a publish to "+subject, func(ctx context.Context) error {
			_, err := s.js.Publish(ctx, subject, body)
			return err
		})
	}
}

// awaitSize waits until each node lists a log or stream with a size in the given range.
func (s *streamDisks) awaitSize(name string, least, most int64, nodes ...*process.Nekoq) {
	s.T.Helper()
	for _, n := range nodes {
		s.Eventually("the size of "+name+" on "+n.ID, func(ctx context.Context) error {
			usage, err := client.Call(ctx, s.Client, &api.GetDiskUsage, api.On(n.ID))
			if err != nil {
				return err
			}

			var size int64
			for _, item := range usage.Items {
				if item.Name == name {
					size = item.Bytes
				}
			}
			if size < least || size > most {
				return fmt.Errorf("%d bytes, not %d to %d: %v", size, least, most, usage.Items)
			}
			return nil
		})
	}
}

// awaitEtcdHealth waits until the etcd listener of each node reports a reason, which is empty for a healthy node.
func (s *streamDisks) awaitEtcdHealth(reason string) {
	s.T.Helper()
	for _, n := range s.Nodes {
		s.Eventually("etcd's health on "+n.ID, func(ctx context.Context) error {
			req, err := http.NewRequestWithContext(ctx, "GET", "https://"+n.Etcd+"/health", nil)
			require.NoError(s.T, err)
			resp, err := n.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()

			body, err := io.ReadAll(resp.Body)
			if !strings.Contains(string(body), `"reason":"`+reason+`"`) {
				return fmt.Errorf("%s", body)
			}
			return err
		})
	}
}

// Every disk is below its reserve, and stays so. Each way to free the space of a log or a stream must work.
func TestStreamsAreFreedOnFullDisks(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	s := startStreamDisks(t)

	apply := func(topics string) {
		file := filepath.Join(s.Dir, "logs.yaml")
		require.NoError(t, os.WriteFile(file, []byte("topics: ["+topics+"]"), 0o600))
		s.MustNekoq("apply", "-f", file, "--set", "logs", "--prune", "--yes")
	}
	update := func(config jetstream.StreamConfig) {
		config.Replicas = 3
		s.retry("the update of "+config.Name, func(ctx context.Context) error {
			_, err := s.js.UpdateStream(ctx, config)
			return err
		})
	}
	purge := func(name string) {
		s.retry("the purge of "+name, func(ctx context.Context) error {
			stream, err := s.js.Stream(ctx, name)
			if err != nil {
				return err
			}
			return stream.Purge(ctx)
		})
	}
	remedies := []struct {
		name string
		free func(name string)
	}{
		{"log-purge", func(name string) { require.Contains(t, s.MustNekoq("mq", "purge", name), "16 messages deleted") }},
		{"log-bytes", func(name string) { s.MustNekoq("mq", "topics", "update", name, "--keep-bytes", "500000") }},
		{"log-messages", func(name string) { s.MustNekoq("mq", "topics", "update", name, "--keep-messages", "1") }},
		{"log-age", func(name string) { s.MustNekoq("mq", "topics", "update", name, "--keep-age", "1s") }},
		{"log-delete", func(name string) { s.MustNekoq("mq", "topics", "delete", name) }},
		{"log-nats-purge", purge},
		{"applied-bytes", func(string) {
			apply("{name: applied-bytes, kind: log, keep_bytes: 500000}, {name: applied-prune, kind: log}")
		}},
		{"applied-prune", func(string) { apply("{name: applied-bytes, kind: log, keep_bytes: 500000}") }},
		{"stream-purge", purge},
		{"stream-bytes", func(name string) { update(jetstream.StreamConfig{Name: name, MaxBytes: 500_000}) }},
		{"stream-age", func(name string) { update(jetstream.StreamConfig{Name: name, MaxAge: time.Second}) }},
		{"stream-delete", func(name string) { require.NoError(t, s.js.DeleteStream(wait.Context(t), name)) }},
	}

	s.write(s.Nodes[0], "PUT", "/v1/mq/topics/spare", `{"kind":"log","keep_bytes":100000000}`)
	apply("{name: applied-bytes, kind: log}, {name: applied-prune, kind: log}")
	for _, r := range remedies {
		switch kind, _, _ := strings.Cut(r.name, "-"); kind {
		case "log":
			s.write(s.Nodes[0], "PUT", "/v1/mq/topics/"+r.name, `{"kind":"log"}`)
		case "stream":
			_, err := s.js.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: r.name, Replicas: 3})
			require.NoError(t, err)
		}
		s.publish(r.name, streamBytes)
	}
	for _, r := range remedies {
		s.awaitSize(r.name, streamBytes, 2*streamBytes, s.Nodes...)
	}

	checkRejected := func(context.Context) error {
		status, body := harness.Call(t, s.Nodes[0], "POST", "/v1/mq/topics/spare/messages", `{"messages":[{"text":"x"}]}`)
		if status != http.StatusInsufficientStorage {
			return fmt.Errorf("%d %s", status, body)
		}
		return nil
	}

	var fillers []func()
	for _, r := range remedies {
		for _, n := range s.Nodes {
			fillers = append(fillers, fillDisk(t, n.Dir, streamReserve*3/8))
		}
		s.awaitEtcdHealth("ALARM NOSPACE")
		s.Eventually("publishes are rejected", checkRejected)

		r.free(r.name)
		require.NoError(t, checkRejected(t.Context()), "a publish has passed together with %s", r.name)
		s.awaitSize(r.name, 0, streamBytes/4, s.Nodes...)
	}

	for _, free := range fillers[:len(s.Nodes)] {
		free()
	}
	s.awaitEtcdHealth("")
	s.publish("spare", streamMessage)
}

// One node has stopped storing messages, while the others go on. It must still get the purge that frees its disk.
func TestPurgeReachesTheOnlyFullDisk(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	s := startStreamDisks(t)
	const stored = 8 * streamBytes
	s.write(s.Nodes[0], "PUT", "/v1/mq/topics/clicks", `{"kind":"log"}`)
	s.publish("clicks", stored)
	s.awaitSize("clicks", stored, 2*stored, s.Nodes...)

	// The full node would reject the publishes if it led the log.
	stream, err := s.js.Stream(wait.Context(t), "clicks")
	require.NoError(t, err)
	full := s.Nodes[2]
	if stream.CachedInfo().Cluster.Leader == full.ID {
		full = s.Nodes[1]
	}
	fillDisk(t, full.Dir, streamReserve+streamBytes)
	s.Eventually("the warning names the log", func(context.Context) error {
		out := s.MustNekoq("cluster", "attention")
		if !strings.Contains(out, "event log clicks") || !strings.Contains(out, "reject new messages on node "+full.ID) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})

	s.publish("clicks", stored)
	s.awaitSize("clicks", stored, stored+streamBytes, full)
	s.awaitEtcdHealth("")

	s.MustNekoq("mq", "purge", "clicks")
	s.awaitSize("clicks", 0, 0, s.Nodes...)
	s.publish("clicks", streamBytes)
	s.awaitSize("clicks", streamBytes, 2*streamBytes, s.Nodes...)
}
