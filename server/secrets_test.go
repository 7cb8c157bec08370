package server_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mqapi "nekoq/mq/api"
	jobs "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	"nekoq/warehouse/config"
)

// guarded is a node with something secret of each kind, and a user who may read all but secrets.
type guarded struct {
	t      *testing.T
	a      *server.App
	c      *client.Client
	dir    string
	log    *syncBuffer
	denied net.Listener // where the node may not send requests
}

type syncBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *syncBuffer) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.String()
}

// secrets are the values that must not leak. plain is a public value that is stored beside them.
var secrets = []string{"s3cret-of-config", "s3cret-of-header", "s3cret-of-job", "s3cret-of-variable", "s3cret-of-alarm", "s3cret-of-webhook", "s3cret-of-old-key", "s3cret-of-shop", "s3cret-of-url", "s3cret-of-message"}

const (
	plain    = "what everybody may read"
	password = "the password of root"
)

func newGuarded(t *testing.T) *guarded {
	g := &guarded{t: t, dir: t.TempDir(), log: &syncBuffer{}}
	var err error
	g.denied, err = net.Listen("tcp", "127.0.0.2:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = g.denied.Close() })

	cfg := configs.Default()
	cfg.Node.DataDir, cfg.Telemetry.LogLevel = g.dir, "debug"
	g.a = nodes.New(t, cfg, server.Deps{Log: g.log, InProcess: true}).Start().App
	g.c = newClient(t, g.a, new(atomic.Bool))

	g.storeSecrets()
	cfg.Outgoing.Deny = []string{"127.0.0.2"}
	taken, _, err := g.a.Reload(cfg)
	require.NoError(t, err)
	require.Len(t, taken, 1)
	return g
}

var secretItem = client.ConfAddress{Area: "default", Group: "a", Key: "a"}

// storeSecrets stores one of each kind, all under the name a.
func (g *guarded) storeSecrets() {
	yes, url := true, "http://"+g.denied.Addr().String()+"?key="+secrets[8]
	_, err := g.c.Conf().Publish(g.t.Context(), client.ConfPublish{Address: secretItem, Bytes: []byte(secrets[0]), Secret: &yes, Comment: plain})
	require.NoError(g.t, err)

	call(g.t, g.c, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: jobs.JobSpec{
		Description: plain,
		Target:      jobs.Target{HTTP: &jobs.HTTPTarget{URL: url, Headers: map[string]string{"Authorization": "Bearer " + secrets[1], "Shop": plain}, Secret: secrets[2]}},
	}})
	call(g.t, g.c, &jobs.SetJob, &jobs.SetJobRequest{Job: "b", JobSpec: jobs.JobSpec{
		Target: jobs.Target{Command: &jobs.CommandTarget{Program: "/bin/true", Env: map[string]string{"DB_PASSWORD": secrets[3]}}},
	}})
	call(g.t, g.c, &jobs.SetJob, &jobs.SetJobRequest{Job: "c", JobSpec: jobs.JobSpec{
		Target: jobs.Target{Message: &jobs.MessageTarget{Topic: "a", Headers: map[string]string{"Token": secrets[9]}}},
	}})
	call(g.t, g.c, &jobs.SetAlarm, &jobs.Alarm{Alarm: "a", URL: url, Secret: secrets[4]})

	call(g.t, g.c, &mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: "a"})
	call(g.t, g.c, &mqapi.SetQueue, &mqapi.SetQueueRequest{Queue: "a", QueueSpec: mqapi.QueueSpec{MaxDeliveries: 1}})
	call(g.t, g.c, &mqapi.Bind, &mqapi.Binding{Topic: "a", Queue: "a"})
	call(g.t, g.c, &mqapi.SetWebhook, &mqapi.Webhook{Queue: "a", URL: url, Secret: secrets[5], PreviousSecret: secrets[6], Headers: &mqapi.WebhookHeaders{"X-Shop": secrets[7]}})
}

// Secrets never appear in plain text on disk or in logs, and only in responses to users who may read
// them. They are re-encrypted after a key rotation. User-supplied URLs cannot reach addresses that the
// settings deny.
func TestSecretsAndWebhooksAreGuarded(t *testing.T) {
	t.Parallel()
	g := newGuarded(t)
	t.Run("requests to a denied network are blocked", g.blocksDeniedAddresses)
	t.Run("whoever may read secrets gets them", g.revealsSecrets)
	t.Run("a reader finds no secret in any response", g.hidesSecrets)
	t.Run("no plaintext is on the disk or in the log", g.storesNoPlaintext)
	t.Run("a new key re-encrypts all secrets", g.reencrypts)
}

func (g *guarded) blocksDeniedAddresses(t *testing.T) {
	call(g.t, g.c, &mqapi.Publish, &mqapi.PublishRequest{Topic: "a", Messages: []mqapi.NewMessage{{Key: "a", Content: mqapi.ContentOf([]byte(plain))}}})
	wait.For(t, "the message is a dead letter that says why", func() bool {
		dead := call(g.t, g.c, &mqapi.ListDead, &mqapi.DeadRequest{Queue: "a"}).Messages
		return len(dead) == 1 && strings.Contains(dead[0].Death.Reason, "outgoing.deny")
	})

	run := call(g.t, g.c, &jobs.RunJob, &jobs.RunJobRequest{Job: "a"}).ID
	wait.For(t, "the run fails and says why", func() bool {
		r := call(g.t, g.c, &jobs.GetRun, &jobs.RunRequest{Run: run})
		return r.State == jobs.Failed && strings.Contains(r.Reason, "outgoing.deny")
	})
	_, err := client.Call(t.Context(), g.c, &mqapi.SetWebhook, &mqapi.Webhook{Queue: "a", URL: "http://[::ffff:169.254.169.254]/"})
	require.True(t, errs.Has(err, errs.Forbidden), "%v", err)

	require.NoError(t, g.denied.(*net.TCPListener).SetDeadline(time.Now()))
	_, err = g.denied.Accept()
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "somebody connected")
}

func (g *guarded) revealsSecrets(t *testing.T) {
	shown, err := g.c.Conf().Item(t.Context(), secretItem, "")
	require.NoError(t, err)
	require.True(t, shown.Secret)
	require.Empty(t, shown.Bytes)
	shown, err = g.c.Conf().Reveal(t.Context(), secretItem, "")
	require.NoError(t, err)
	require.Equal(t, secrets[0], string(shown.Bytes))
	value, err := g.c.Conf().Get(t.Context(), "", "a", "a")
	require.NoError(t, err)
	require.Equal(t, secrets[0], value.Text())

	// The same secret once more is no new release, and an item stays secret.
	again, err := g.c.Conf().Publish(t.Context(), client.ConfPublish{Address: secretItem, Bytes: []byte(secrets[0])})
	require.NoError(t, err)
	require.EqualValues(t, 1, again.Release.Number)
	require.True(t, again.Release.Secret)
}

// hidesSecrets requests every GET route as a user with the role system:reader.
func (g *guarded) hidesSecrets(t *testing.T) {
	call(g.t, g.c, &api.Enable, &api.EnableRequest{Password: password})
	as := func(user, method, path, body string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		r.SetBasicAuth(user, password)
		rec := httptest.NewRecorder()
		g.a.Handler().ServeHTTP(rec, r)
		return rec
	}
	made := as("root", "PUT", "/v1/auth/users/reader", `{"password":"`+password+`","roles":["system:reader"]}`)
	require.Equal(t, 200, made.Code, made.Body)
	const item = "/v1/warehouse/config/items/default/a/a?reveal=true"
	require.Contains(t, as("root", "GET", item, "").Body.String(), secrets[0])
	require.Equal(t, 403, as("reader", "GET", item, "").Code)
	one := as("reader", "GET", "/v1/warehouse/config/effective/a/a", "")
	require.Equal(t, 403, one.Code, one.Body)
	all := as("reader", "GET", "/v1/warehouse/config/effective/a", "")
	require.Contains(t, all.Body.String(), `"withheld":["a"]`)

	// Event streams go on until they are left.
	streams, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var asked sync.WaitGroup
	var good atomic.Int64
	for _, o := range g.a.Operations() {
		for _, route := range o.Routes {
			if route.Method != http.MethodGet {
				continue
			}
			for _, change := range []func(reflect.Value){func(reflect.Value) {}, setAllBools} {
				q := o.NewRequest()
				members := reflect.ValueOf(q).Elem()
				fillRequired(members)
				if area := members.FieldByName("Area"); area.IsValid() && area.Kind() == reflect.String {
					area.SetString("default")
				}
				change(members)
				r := httpRequest(t, o, route, q).WithContext(t.Context())
				if o.Streams {
					r = r.WithContext(streams)
				}
				r.SetBasicAuth("reader", password)
				asked.Go(func() {
					rec := httptest.NewRecorder()
					g.a.Handler().ServeHTTP(rec, r)
					if rec.Code == 200 {
						good.Add(1)
					}
					g.assertNoSecrets(o.Name+" "+r.URL.String(), rec.Body.Bytes())
				})
			}
		}
	}
	asked.Wait()
	require.Greater(t, good.Load(), int64(60), "so many answers were looked through")
	require.Equal(t, 200, as("root", "POST", "/v1/auth/disable", "").Code)
}

// setAllBools sets every boolean field of a request, so that the response includes all optional parts.
func setAllBools(v reflect.Value) {
	for i := range v.NumField() {
		switch f := v.Field(i); {
		case f.Kind() == reflect.Bool && f.CanSet():
			f.SetBool(true)
		case f.Kind() == reflect.Struct && v.Type().Field(i).Anonymous:
			setAllBools(f)
		}
	}
}

// assertNoSecrets looks for secrets as they are, and in base64.
func (g *guarded) assertNoSecrets(where string, b []byte) {
	for _, secret := range secrets {
		encoded := base64.StdEncoding.EncodeToString([]byte(secret))
		if bytes.Contains(b, []byte(secret)) || bytes.Contains(b, []byte(encoded[:len(encoded)-4])) {
			g.t.Errorf("%s: %q is in it", where, secret)
		}
	}
}

func (g *guarded) storesNoPlaintext(t *testing.T) {
	found := false
	err := filepath.WalkDir(g.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		found = found || bytes.Contains(b, []byte(plain))
		g.assertNoSecrets(path, b)
		return err
	})
	require.NoError(t, err)
	require.True(t, found, "what is not secret lies there as it is")
	g.assertNoSecrets("the log", []byte(g.log.text()))
}

func (g *guarded) reencrypts(t *testing.T) {
	ring := server.Find[*seal.Keyring](g.a)
	require.NoError(t, ring.Keep(seal.NewKey()))
	old := func() (rows int) {
		view, _, err := g.a.Replica().View(t.Context(), replica.Stale)
		require.NoError(t, err)
		defer view.Release()
		require.NoError(t, server.Find[*config.Service](g.a).Reseal(view, func(state.TableID, []byte, []byte) bool {
			rows++
			return true
		}))
		return rows
	}
	wait.For(t, "all is sealed with the new key", func() bool {
		return strings.Contains(g.log.text(), "all secrets are encrypted with the newest cluster key")
	})
	require.Zero(t, old())
	shown, err := g.c.Conf().Reveal(t.Context(), secretItem, "")
	require.NoError(t, err)
	require.Equal(t, secrets[0], string(shown.Bytes))

	// A definition that says its secrets are hidden keeps them.
	job := call(g.t, g.c, &jobs.GetJob, &jobs.JobRequest{Job: "a"})
	require.Equal(t, "(hidden)", job.Target.HTTP.Headers["Authorization"])
	same := call(g.t, g.c, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: job.JobSpec})
	require.Equal(t, job.Version, same.Version)
}
