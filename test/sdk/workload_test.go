package sdk_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/sleep"
	jobs "nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/test/harness"
)

const (
	webhookKind = "webhook"
	httpJobKind = "HTTP job"

	// handlerSeconds is longer than the default ack_wait, and shorter than the default timeout of a webhook.
	handlerSeconds = 8
)

// workload keeps slow handlers of every kind busy. Each kind has as many at once as there are nodes.
type workload struct {
	*harness.Cluster
	journal  journal
	kinds    []string
	jobKinds map[string]string // by the name of the job

	publisher   *client.Client           // has the default timeout, unlike Cluster.Client
	published   map[string]*atomic.Int64 // by queue
	feeders     sync.WaitGroup
	feeding     context.Context
	stopFeeding func()
}

func startWorkload(c *harness.Cluster) *workload {
	w := &workload{Cluster: c, jobKinds: map[string]string{}, published: map[string]*atomic.Int64{}}
	w.journal.beginPhase("before any event")
	w.feeding, w.stopFeeding = context.WithCancel(c.T.Context())

	var err error
	w.publisher, err = client.New(client.Config{Endpoints: process.Endpoints(c.Nodes), TLS: c.Nodes[0].TLS, Token: c.Nodes[0].Token})
	require.NoError(c.T, err)
	c.T.Cleanup(func() {
		w.feeders.Wait()
		_ = w.publisher.Close()
	})

	user := w.createAccount()
	w.addSDK("typescript", user, func() *exec.Cmd { return node(c.T, "node", "test/slow-worker.mjs") }) // first, because it is built
	w.addSDK("python", user, func() *exec.Cmd { return python(c.T, "tests/slow_worker.py") })
	w.addSDK("go", user, func() *exec.Cmd { return command(c.T, ".", os.Args[0]) })
	w.addHTTP()
	return w
}

// createAccount returns the credentials of an application, as NAME:PASSWORD.
func (w *workload) createAccount() string {
	w.MustNekoq("auth", "role", "set", "application", "--rule", "allow read,write *")
	w.MustNekoq("auth", "service", "set", "application", "--role", "application")

	var key struct{ Key, Secret string }
	require.NoError(w.T, json.Unmarshal([]byte(w.MustNekoq("auth", "service", "key", "create", "application", "-o", "json")), &key))
	return key.Key + ":" + key.Secret
}

// addSDK starts one worker for each node, which has that node first in its list. Their handlers differ in length,
// so that they do not all end at the same moment.
func (w *workload) addSDK(sdk, user string, newCommand func() *exec.Cmd) {
	w.addQueue(sdk, sdk+" consumer")

	endpoints := process.Endpoints(w.Nodes)
	for i := range w.Nodes {
		cmd := newCommand()
		cmd.Env = append(cmd.Env,
			"NEKOQ_ENDPOINTS="+strings.Join(slices.Concat(endpoints[i:], endpoints[:i]), ","), "NEKOQ_CA="+w.CAFile, "NEKOQ_USER="+user,
			"SLOW_WORKER_QUEUE="+sdk, fmt.Sprint("SLOW_WORKER_SECONDS=", handlerSeconds-1+i))
		w.startWorker(sdk, fmt.Sprint(sdk, "-", i), cmd)
	}

	w.addJobs(sdk, sdk+" worker", jobs.Target{Worker: &jobs.WorkerTarget{Queue: sdk}})
}

// startWorker copies the worker's output into the journal until the test ends.
func (w *workload) startWorker(sdk, name string, cmd *exec.Cmd) {
	t := w.T
	stderr, err := os.Create(filepath.Join(w.Dir, name+".log")) // the harness prints it after a failure
	require.NoError(t, err)
	defer stderr.Close()
	cmd.Stderr = stderr
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())

	var reader sync.WaitGroup
	t.Cleanup(reader.Wait)
	reader.Go(func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			words := strings.Fields(lines.Text())
			w.journal.record(words[0], task{sdk + " " + words[1], words[2]})
		}
		err := cmd.Wait()
		assert.Error(t, t.Context().Err(), "the worker %s has ended before the test: %v", name, err)
	})
}

// addHTTP adds a webhook and HTTP jobs, and the server that they call.
func (w *workload) addHTTP() {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // until then, the context would not notice a closed connection
		t := task{webhookKind, string(body)}
		if r.URL.Path == "/job" {
			t = task{httpJobKind, r.Header.Get("Nekoq-Run")}
		}

		w.journal.record("started", t)
		if sleep.For(r.Context(), handlerSeconds*time.Second) {
			w.journal.record("finished", t)
		} else {
			w.journal.record("cancelled", t)
		}
	}))
	w.T.Cleanup(server.Close)

	w.addQueue("webhook", webhookKind)
	w.MustNekoq("mq", "webhooks", "create", "webhook", server.URL+"/webhook")
	w.addJobs("http", httpJobKind, jobs.Target{HTTP: &jobs.HTTPTarget{URL: server.URL + "/job"}})
}

// addJobs creates jobs that run again a second after each run.
func (w *workload) addJobs(prefix, kind string, target jobs.Target) {
	w.kinds = append(w.kinds, kind)
	spec := client.JobSpec{Schedule: &jobs.Schedule{AfterEnd: operation.Duration(time.Second)}, Target: target}
	for i := range w.Nodes {
		name := fmt.Sprint(prefix, "-", i)
		_, err := w.Client.Jobs().Set(w.T.Context(), "default", name, spec)
		require.NoError(w.T, err)
		w.jobKinds[name] = kind
	}
}

// addQueue creates a queue and keeps it supplied with messages.
func (w *workload) addQueue(queue, kind string) {
	w.kinds = append(w.kinds, kind)
	_, err := w.Client.MQ().CreateQueue(w.T.Context(), queue, client.QueueSpec{})
	require.NoError(w.T, err)

	published := new(atomic.Int64)
	w.published[queue] = published
	for range w.Nodes {
		w.feeders.Go(func() { w.feed(queue, kind, published) })
	}
}

// feed publishes a message whenever a handler has finished the previous one, so that no backlog is left at the end.
func (w *workload) feed(queue, kind string, published *atomic.Int64) {
	for w.feeding.Err() == nil {
		message := task{kind, fmt.Sprint(published.Add(1))}
		_, err := w.publisher.MQ().Enqueue(context.Background(), queue, client.NewMessageOf("", []byte(message.id)))
		if !assert.NoError(w.T, err, "publish to %s", queue) {
			return
		}

		for !w.journal.hasFinished(message) && w.feeding.Err() == nil {
			sleep.For(w.feeding, 50*time.Millisecond)
		}
	}
}

// finish adds no more work, and waits until the cluster has none left that it could hand out again.
func (w *workload) finish() {
	w.stopFeeding()
	w.feeders.Wait()
	w.MustNekoq("job", "pause", "--all")

	w.Eventually("all runs have ended", func(context.Context) error {
		if runs := w.listRuns(jobs.ListRunsRequest{}); len(runs) > 0 {
			return fmt.Errorf("run %s of %s is %s", runs[0].ID, runs[0].Job, runs[0].State)
		}
		return nil
	})

	for queue, published := range w.published {
		w.Eventually("all messages of "+queue+" are acknowledged", func(ctx context.Context) error {
			q, err := w.Client.MQ().GetQueue(ctx, queue)
			if err == nil && int64(q.Groups[0].Acked) != published.Load() {
				return fmt.Errorf("%d of %d are", q.Groups[0].Acked, published.Load())
			}
			return err
		})
	}
}
