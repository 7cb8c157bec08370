package server_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mq "nekoq/mq/api"
	jobs "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/backup/archive"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// failingWork has secrets in work that fails, and that stores the reason.
const failingWork = `
queues: [{name: hooked}, {name: piped}]
webhooks: [{queue: hooked, url: {env: HTTP_URL}}]
pipelines: [{name: piped, source: {queue: piped}, sink: {http: {url: {env: HTTP_URL}}}}]
alerts: [{name: hooked, on: backlog, target: work, above: 1, url: {env: HTTP_URL}}]
instances:
  - {service: shop, addresses: [127.0.0.1], port: 1, checks: [{type: http, target: {env: HTTP_URL}}]}`

func directoryOf(a *server.App) *accesstable.Directory {
	return a.Replica().Current(accesstable.IndexName).(*accesstable.Directory)
}

// contentsOfBackup takes a backup, and returns all its sections without compression.
func contentsOfBackup(t *testing.T, c *client.Client) []byte {
	r, err := archive.NewReader(bytes.NewReader(takeBackup(t, c)))
	require.NoError(t, err)
	defer r.Close()

	var all bytes.Buffer
	for {
		if _, err := r.Next(); errors.Is(err, io.EOF) {
			return all.Bytes()
		}
		_, err := all.ReadFrom(r)
		require.NoError(t, err)
	}
}

func assertLacks(t *testing.T, place string, content []byte, secrets map[string]string) {
	t.Helper()
	for name, secret := range secrets {
		if at := bytes.Index(content, []byte(secret)); at >= 0 {
			assert.Failf(t, "a secret is stored in plain text", "%s has %s: %q", place, name, content[max(0, at-100):min(at+50, len(content))])
		}
	}
}

// useEverySecret stores all kinds of secrets, and lets the work that has them fail. It returns them by name.
func useEverySecret(t *testing.T, a *server.App, c *client.Client) map[string]string {
	for _, text := range []string{everySecret(t), failingWork} {
		_, err := readWithSecrets(t, text).Apply(t.Context(), c, applyOptions{})
		require.NoError(t, err)
	}
	call(t, c, &jobs.SetAlarm, &jobs.Alarm{Alarm: "a", URL: secretVariable("HTTP_URL"), Secret: secretMark})
	call(t, c, &jobs.RunJob, &jobs.RunJobRequest{Job: "post"})
	for _, queue := range []string{"work", "hooked", "piped"} {
		call(t, c, &mq.Enqueue, &mq.EnqueueRequest{Queue: queue, Messages: make([]mq.NewMessage, 3)})
	}

	call(t, c, &api.SetAccount, &api.SetAccountRequest{Service: "ci"})
	key := call(t, c, &api.CreateKey, &api.CreateKeyRequest{Service: "ci"})
	tokens := call(t, c, &api.GetAccessToken, &api.AccessTokenRequest{Key: key.ID, Secret: key.Secret})
	apiToken := call(t, c, &api.CreateToken, &api.CreateTokenRequest{})
	session := call(t, c, &api.LogIn, &api.LogInRequest{User: "ann", Password: secretVariable("PASSWORD")})
	time.Sleep(2 * time.Minute) // virtual: runs, checks and notifications fail, and record why

	return map[string]string{
		"a secret of a definition": secretMark,
		"the session key":          string(server.Find[*access.Service](a).SessionKey(directoryOf(a))),
		"a service account's key":  key.Secret,
		"an access token":          tokens.Text,
		"a refresh token":          tokens.RefreshToken,
		"an API token":             apiToken.Text[strings.LastIndex(apiToken.Text, apiToken.ID)+len(apiToken.ID):],
		"a session":                session.Token,
	}
}

func TestNoBackupOrDataFileHasASecretInPlainText(t *testing.T) {
	key := seal.NewKey().Format()
	allowCommand := func(cfg *configs.Config) { cfg.Scheduling.Commands = []string{"/bin/true"} }

	for name, start := range map[string]func(t *testing.T) (*nodes.Node, *client.Client){
		"LocalSwitch": func(t *testing.T) (*nodes.Node, *client.Client) {
			n := nodes.Local(t, allowCommand)
			enableAuth(t, n.App)
			return n, dial(t, n.App, basic("root", "secret"))
		},
		"insecure cluster": func(t *testing.T) (*nodes.Node, *client.Client) {
			n := startCluster(t, allowCommand, func(cfg *configs.Config) { cfg.Secrets.Key = key }).Leader()
			enableAuth(t, n.App)
			return n, dial(t, n.App, basic("root", "secret"))
		},
		"secure cluster": func(t *testing.T) (*nodes.Node, *client.Client) {
			c := nodes.NewCluster(t, nodes.Options{Secure: true, Setup: func(n *nodes.Node) { allowCommand(&n.Config) }})
			return c.Leader(), c.Client()
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				n, c := start(t)
				secrets := useEverySecret(t, n.App, c)
				backup := contentsOfBackup(t, c)
				require.Contains(t, string(backup), "service/ci", "the search must see the rows")
				assertLacks(t, "the backup", backup, secrets)

				n.Stop()
				require.NoError(t, filepath.WalkDir(n.Config.Node.DataDir, func(path string, entry fs.DirEntry, err error) error {
					if err != nil || !entry.Type().IsRegular() {
						return err
					}
					content, err := os.ReadFile(path)
					assertLacks(t, path, content, secrets)
					return err
				}))
			})
		})
	}
}

// enableAuthWith enables authentication with a session key in the given stored form.
func enableAuthWith(t *testing.T, a *server.App, stored []byte) {
	addUser(t, a, "root", "secret", "root")
	ctx := replica.AsNode(wait.Context(t), "auth")
	_, err := replica.Submit(ctx, a.Replica(), accesstable.KindEnable, record.Encode(&accesstable.Enable{Secret: stored}))
	require.NoError(t, err)
}

func TestASessionKeyOfAnEarlierReleaseIsEncrypted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const plain = "a session key of 32 bytes, plain"
		n := nodes.Local(t)
		enableAuthWith(t, n.App, []byte(plain))
		c := dial(t, n.App, basic("root", "secret"))
		session := call(t, c, &api.LogIn, &api.LogInRequest{User: "root", Password: "secret"})

		wait.For(t, "the key is encrypted", func() bool { return string(directoryOf(n.App).Secret) != plain })
		assertLacks(t, "the backup", contentsOfBackup(t, c), map[string]string{"the session key": plain})
		_, err := server.Find[*access.Service](n.App).Identify(t.Context(), session.Token, "")
		require.NoError(t, err, "sessions stay valid")
	})
}

// That happens when a LocalSwitch's backup is restored into an insecure cluster.
func TestAClusterWithoutAKeyReplacesAnEncryptedSessionKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		foreign, err := seal.NewKeyring(seal.NewKey()).Seal("auth/sessions", make([]byte, 32))
		require.NoError(t, err)
		enableAuthWith(t, c.Leader().App, foreign)

		keyOf := func(n *nodes.Node) []byte { return server.Find[*access.Service](n.App).SessionKey(directoryOf(n.App)) }
		wait.For(t, "the nodes accept each other's sessions", func() bool {
			return len(keyOf(c.Nodes[0])) > 0 && bytes.Equal(keyOf(c.Nodes[0]), keyOf(c.Nodes[1]))
		})
	})
}
