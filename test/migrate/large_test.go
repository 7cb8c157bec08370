package migrate_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	migration "nekoq/services/migration/api"
	"nekoq/services/testkit/wait"
)

func TestMessagesOf16MiBAreImportedAndRestored(t *testing.T) {
	t.Parallel()
	backups := "file://" + t.TempDir()
	n := localTarget(t, "mq.max_message_bytes=17825792", "backup.url="+backups, "backup.continuous=false")
	ctx, body := wait.Context(t), make([]byte, 16<<20)
	_, _ = rand.Read(body)

	record, err := client.Call(ctx, n.Client, &migration.Begin, &migration.BeginRequest{System: migration.RabbitMQ, Source: "test"})
	require.NoError(t, err)
	fence := migration.Fence{System: migration.RabbitMQ, Token: record.Token, Batch: 1}
	_, err = client.Call(ctx, n.Client, &api.ImportDefinitions, &api.ImportDefinitionsRequest{
		Fence: fence, Definitions: []api.Definition{{Kind: api.QueueDefinition, Name: "scans", Durable: true}},
	})
	require.NoError(t, err)
	fence.Batch++
	_, err = client.Call(ctx, n.Client, &api.ImportMessages, &api.ImportMessagesRequest{
		Fence: fence, Queue: "scans", Messages: []api.AMQPMessage{{Properties: []byte{0, 0}, Body: body}},
	})
	require.NoError(t, err)

	n.Eventually("a backup is uploaded", func(context.Context) error {
		if out, code := n.Nekoq("backup", "upload"); code != 0 {
			return errors.New(out)
		}
		return nil
	})
	require.NoError(t, n.Client.MQ().DeleteQueue(ctx, "scans"))
	n.MustNekoq("backup", "extract", backups, "--key", filepath.Join(n.Dir, "n1", "secrets", "cluster.key"), "--queue", "scans")
	taken, err := n.Client.MQ().Take(wait.Context(t), client.TakeMessages{Queue: "scans"})
	require.NoError(t, err)
	require.Len(t, taken, 1)
	require.True(t, bytes.Equal(body, taken[0].Data))
}
