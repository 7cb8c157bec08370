package cli

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	mq "nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/operation"
	"nekoq/services/seal"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestBackupExtract(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		url, key := "file://"+t.TempDir(), filepath.Join(t.TempDir(), "cluster.key")
		c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Secure: true, Setup: func(n *nodes.Node) { n.Config.Backup.URL = url }})
		require.NoError(t, seal.NewKeyring(server.Find[*seal.Keyring](c.Nodes[0].App).Keys()...).Save(key))
		s := setup{connect: func(client.Config) (*client.Client, error) { return c.Client(), nil }}
		says := func(code int, text string, args ...string) result {
			t.Helper()
			r := run(t, s, args...)
			t.Log(args, "\n"+r.out+r.errOut)
			require.Equal(t, code, r.code)
			require.Contains(t, r.out+r.errOut, text)
			return r
		}

		time.Sleep(15 * time.Second) // for the first full backup
		says(0, "", "kv", "put", "app/a", "old")
		_, err := client.Call(t.Context(), c.Client(), &mq.SetQueue, &mq.SetQueueRequest{Queue: "q", DedupeWindow: operation.Duration(time.Hour)})
		require.NoError(t, err)
		_, err = client.Call(t.Context(), c.Client(), &mq.Enqueue, &mq.EnqueueRequest{Queue: "q", Messages: make([]mq.NewMessage, 2)})
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		moment := "--at=" + time.Now().Format(time.RFC3339)
		time.Sleep(time.Second)
		says(0, "", "kv", "put", "app/a", "new")
		_, err = client.Call(t.Context(), c.Client(), &mq.DeleteQueue, &mq.DeleteQueueRequest{Queue: "q"})
		require.NoError(t, err)
		time.Sleep(3 * time.Second)

		extract := func(code int, text string, args ...string) result {
			t.Helper()
			return says(code, text, append([]string{"backup", "extract", url, "--key", key}, args...)...)
		}
		extract(exit.Usage, "queue", moment)
		extract(0, "create 0, overwrite 0, unchanged 1", "--keys=app/")
		extract(exit.NotFound, `no key with the prefix "b"`, moment, "--keys=b")
		extract(exit.Conflict, "app/a  it differs in the cluster", moment, "--keys=app/")
		extract(0, "overwrite 1", moment, "--keys=app/", "--overwrite", "--dry-run")
		says(0, "new", "kv", "get", "app/a")
		for line := range strings.Lines(extract(0, `"phase":"result"`, moment, "--keys=app/", "--overwrite", "-o", "json").out) {
			require.True(t, json.Valid([]byte(line)), line)
		}
		says(0, "old", "kv", "get", "app/a")

		hint := regexp.MustCompile(`--before-revision \d+`).FindString(extract(0, "2 messages", moment, "--queue=q").errOut)
		extract(0, "create 0, overwrite 0, unchanged 4", append(strings.Fields(hint), "--queue=q")...)
		says(0, "1h0m0s", "mq", "queues", "get", "q")
	})
}
