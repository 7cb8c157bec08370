package binary_test

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/plog"

	"nekoq/services/disk"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	tracesapi "nekoq/traces/api"
)

const smallReserve = 4 << 20

// startOnSmallDisks starts nodes on disks of the given sizes in MiB.
func startOnSmallDisks(t *testing.T, nodes int, sizes ...int) *cluster {
	backups := t.TempDir()
	c := prepareCluster(t, nodes, process.StableLeader(fmt.Sprint("cluster.disk_reserve_bytes=", smallReserve), "cluster.wal_segment_bytes=262144", "backup.dir="+backups)...)
	for i, n := range c.Nodes {
		mountDisk(t, n.Dir, sizes[i]<<20)
	}
	require.NoError(t, syscall.Mount(c.Nodes[0].Dir, backups, "", syscall.MS_BIND, ""))
	t.Cleanup(func() { _ = syscall.Unmount(backups, syscall.MNT_DETACH) })
	c.Start()
	return c
}

func randomText(bytes int) string {
	b := make([]byte, bytes*3/4)
	_, _ = rand.Read(b)
	return base64.StdEncoding.EncodeToString(b)
}

// requireReserve checks that the reserve is free on all nodes, and that a key can be written.
func (c *cluster) requireReserve() {
	c.T.Helper()
	for _, n := range c.Nodes {
		free, err := disk.Free(n.Dir)
		require.NoError(c.T, err)
		require.Greater(c.T, free, int64(smallReserve), n.ID)
	}
	c.write(c.Nodes[0], "PUT", "/v1/warehouse/kv/key", "value")
}

// logBatch returns a request with logs of the given size.
func logBatch(t *testing.T, mebibytes int) tracesapi.ExportRequest {
	t.Helper()
	logs := plog.NewLogs()
	records := logs.ResourceLogs().AppendEmpty().ScopeLogs().AppendEmpty().LogRecords()
	for range 32 * mebibytes {
		records.AppendEmpty().Body().SetStr(randomText(32 << 10))
	}
	body, err := new(plog.ProtoMarshaler).MarshalLogs(logs)
	require.NoError(t, err)
	return tracesapi.ExportRequest{Service: "flood", Logs: body}
}

func (c *cluster) sendLogs(mebibytes int) {
	c.T.Helper()
	batch := logBatch(c.T, 1)
	for range mebibytes {
		_, err := c.Client.Traces().Export(c.T.Context(), batch)
		require.NoError(c.T, err)
	}
}

// floodUntilFull repeats a request until it gets storage_full. A # in the path stands for a new hash.
func (c *cluster) floodUntilFull(method, path, body string) (accepted int) {
	c.T.Helper()
	for ; ; accepted++ {
		status, response := harness.Call(c.T, c.Nodes[0], method, strings.Replace(path, "#", fmt.Sprintf("%064x", accepted), 1), body)
		c.requireReserve()
		if status >= http.StatusMultipleChoices {
			require.Equal(c.T, http.StatusInsufficientStorage, status, response)
			require.Contains(c.T, response, "cluster.disk_reserve_bytes")
			return accepted
		}
	}
}

func inBothModesOnASmallDisk(t *testing.T, test func(t *testing.T, c *cluster, n *process.Nekoq)) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	for name, nodes := range map[string]int{"LocalSwitch": 0, "cluster": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startOnSmallDisks(t, nodes, 28)
			c.write(c.Nodes[0], "PUT", "/v1/mq/topics/events", `{"kind":"log"}`)
			test(t, c, c.Nodes[0])
		})
	}
}

// The writers that need an agent or a worker are flooded in their own packages, with smalldisk.
func TestWritersKeepTheDiskReserve(t *testing.T) {
	inBothModesOnASmallDisk(t, func(t *testing.T, c *cluster, n *process.Nekoq) {
		c.sendLogs(40)
		c.requireReserve()
		require.Positive(t, c.metric(n, `nekoq_disk_dropped_bytes_total{writer="spans and logs"}`))
		wait.For(t, "dropping needs attention", func() bool {
			return strings.Contains(mustCall(t, n, "GET", "/v1/system/attention", ""), "disk_data_dropped")
		})

		// Stored logs are deleted when another program fills the disk.
		free := fillDisk(t, n.Dir, 0)
		c.write(n, "PUT", "/v1/warehouse/kv/large", randomText(1<<20))
		free()

		c.sendLogs(20)
		require.Positive(t, c.floodUntilFull("POST", "/v1/mq/topics/events/messages", `{"messages":[{"text":"`+randomText(256<<10)+`"}]}`))
		c.write(n, "DELETE", "/v1/mq/topics/events", "")
		wait.For(t, "the stream's space returns", func() bool {
			return c.metric(n, "nekoq_disk_room_bytes")+c.metric(n, "nekoq_traces_disk_bytes") > 8<<20
		})

		c.sendLogs(20)
		require.Greater(t, c.floodUntilFull("PUT", "/v1/hosts/apps/shop/packages/#?size=524289", randomText(512<<10)), 10)
		require.Zero(t, c.floodUntilFull("POST", "/v1/system/backups", ""))
		parts, _ := filepath.Glob(filepath.Join(n.Dir, "*.part"))
		require.Empty(t, parts)
	})
}

// Logs leave 2 MiB of this disk to streams, so each batch takes all of that while it is written.
func TestLogsOnASmallDiskDoNotStopPublishes(t *testing.T) {
	inBothModesOnASmallDisk(t, func(t *testing.T, c *cluster, n *process.Nekoq) {
		c.sendLogs(20)
		batch := logBatch(t, 2)
		for range 10 {
			_, err := c.Client.Traces().Export(t.Context(), batch)
			require.NoError(t, err)
			mustCall(t, n, "POST", "/v1/mq/topics/events/messages", `{"messages":[{"text":"small"}]}`)
		}
		c.requireReserve()
	})
}

func TestStartOnAFullDisk(t *testing.T) {
	inBothModesOnASmallDisk(t, func(t *testing.T, c *cluster, n *process.Nekoq) {
		c.write(n, "POST", "/v1/mq/topics/events/messages", `{"messages":[{"text":"before"}]}`)
		c.requireReserve()
		n.Kill()

		free := fillDisk(t, n.Dir, 0)
		require.NoError(t, n.Start())
		require.NoError(t, n.Alive(t.Context(), wait.Timeout))
		c.write(n, "GET", "/v1/warehouse/kv/key", "")

		free()
		n.WaitReady(t)
		wait.For(t, "the event log is writable", func() bool {
			status, _ := harness.Call(t, n, "POST", "/v1/mq/topics/events/messages", `{"messages":[{"text":"after"}]}`)
			return status < http.StatusMultipleChoices
		})
		require.Regexp(t, `"before".*"after"`, mustCall(t, n, "GET", "/v1/mq/topics/events/log", ""))
		c.sendLogs(1)
	})
}

func TestReplicatedStreamKeepsTheDiskReserve(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	c := startOnSmallDisks(t, 3, 256, 24, 24)
	js, err := jetstream.New(connectNATS(t, c.Nodes[0], c.Nodes[0].NATS))
	require.NoError(t, err)
	retry := func(what string, try func(ctx context.Context) error) {
		wait.NoError(t, what, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			return try(ctx)
		})
	}

	var stream jetstream.Stream
	retry("the stream exists", func(ctx context.Context) (err error) {
		stream, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "flood", Replicas: 3})
		return err
	})

	body, acknowledged := []byte(randomText(64<<10)), 0
	retry("publishes are rejected", func(ctx context.Context) error {
		for ; ; acknowledged++ {
			if _, err := js.Publish(ctx, "flood", body); err != nil && strings.Contains(err.Error(), "resource limits exceeded") {
				return nil
			} else if err != nil {
				return err
			}
		}
	})
	require.Positive(t, acknowledged)
	c.requireReserve()

	consumer, err := stream.CreateConsumer(wait.Context(t), jetstream.ConsumerConfig{Durable: "reader"})
	require.NoError(t, err)
	for range acknowledged {
		m, err := consumer.Next()
		require.NoError(t, err)
		require.NoError(t, m.Ack())
	}

	retry("the stream is purged", func(ctx context.Context) error { return stream.Purge(ctx) })
	retry("publishes resume", func(ctx context.Context) error {
		_, err := js.Publish(ctx, "flood", body)
		return err
	})
}
