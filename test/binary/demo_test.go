package binary_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	hostsapi "nekoq/hosts/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	tracesapi "nekoq/traces/api"
)

func TestDemo(t *testing.T) {
	t.Parallel()
	temp, users := t.TempDir(), t.TempDir()
	unused, err := process.FreePorts(1)
	require.NoError(t, err)

	env := []string{"PATH=", "TMPDIR=" + temp, "HOME=" + users, "NEKOQ_NODE__DATA_DIR=" + users, "NEKOQ_ENDPOINTS=" + unused[0]}
	demo := process.StartDemo(t, bin, env)
	shop := demoShop{nodes.Connect(t, client.Config{Endpoints: []string{demo.Native}, Timeout: wait.Timeout})}

	t.Run("an order passes through all services", shop.checkOrders)
	t.Run("a setting fixes the failing job", shop.checkJob)
	t.Run("the host runs only its own app", shop.checkHost)
	t.Run("services reject foreign web pages", shop.checkOrigin)
	t.Run("a deleted queue is reported", shop.checkDeletion)
	t.Run("a busy port is an error", func(t *testing.T) {
		second := exec.CommandContext(wait.Context(t), bin, demo.Args()...)
		second.Env = env
		out, err := second.CombinedOutput()
		require.Error(t, err)
		require.Regexp(t, `nekoq: .*\.listen`, string(out))
	})

	require.NoError(t, demo.Signal(syscall.SIGTERM))
	wait.Receive(t, "the demo exits", demo.Done())
	require.Zero(t, demo.ExitCode(), demo.Logs())
	require.Contains(t, demo.Logs(), "A demo shop is running")

	for _, dir := range []string{temp, users} {
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, left)
	}
}

func TestServeIsReadyWithItsManifest(t *testing.T) {
	t.Parallel()
	manifest, err := filepath.Abs("../../cmd/nekoq/internal/demo/shop.yaml")
	require.NoError(t, err)
	node := process.StartServing(t, bin, []string{"--data-dir", t.TempDir(), "--apply", manifest}, nil)

	queue, err := node.Get(wait.Context(t), "/v1/mq/queues/shipping")
	require.NoError(t, err)
	require.Contains(t, string(queue), "packers")
}

type demoShop struct{ *client.Client }

func (s demoShop) checkOrders(t *testing.T) {
	review := s.waitForLog(t, "back-office", "Reviewed") // it has passed the pipeline
	wait.For(t, "the trace has spans of all services", func() bool {
		trace, _ := s.Traces().Get(t.Context(), review.TraceID)
		var services []string
		for _, span := range trace.Spans {
			services = append(services, span.Service)
		}
		slices.Sort(services)
		return strings.Join(slices.Compact(services), " ") == "back-office browser checkout inventory mailer payments storefront"
	})

	s.waitForLog(t, "back-office", "unsent-receipts") // the alert about dead letters
}

func (s demoShop) checkJob(t *testing.T) {
	// A run is skipped while a scheduled one is active, so it may take several.
	waitForRun := func(state string) {
		wait.For(t, "a run has "+state, func() bool {
			run, err := s.Jobs().Run(t.Context(), "default", "export-stock", nil)
			wait.For(t, "the run ends", func() bool {
				if err == nil {
					run, err = s.Jobs().GetRun(t.Context(), run.ID)
				}
				return err != nil || !run.Ended.IsZero() || run.State == "skipped"
			})
			return run.State == state
		})
	}
	waitForRun("failed")

	_, err := s.Conf().Publish(t.Context(), client.ConfPublish{
		Address: client.ConfAddress{Area: "default", Group: "shop", Key: "settings.yaml"}, Bytes: []byte("export_format: csv"),
	})
	require.NoError(t, err)
	waitForRun("succeeded")
}

func (s demoShop) checkHost(t *testing.T) {
	ctx, app := wait.Context(t), client.AppRef{Area: "default", Name: "recommendations"}
	results, err := s.Hosts().Run(ctx, client.HostDispatch{Selector: hostsapi.Selector{All: true}, Message: hostsapi.Message{Command: "true"}})
	require.NoError(t, err)
	require.Len(t, results, 1)
	require.Contains(t, results[0].Error, "starts no processes")

	other := client.AppRef{Area: "default", Name: "other"}
	_, err = s.Apps().Apply(ctx, other, client.AppSpec{Command: []string{"/bin/true"}})
	require.NoError(t, err)
	wait.For(t, "the other app is rejected", func() bool {
		releases, _ := s.Apps().Releases(ctx, other)
		return len(releases) == 1 && strings.Contains(releases[0].Error, "starts no processes")
	})

	_, err = s.Apps().Rollback(ctx, app, 1)
	require.NoError(t, err)
	wait.For(t, "the first version is registered", func() bool {
		found, _ := s.Naming().Query(ctx, client.QueryInstances{Service: app.Name})
		return len(found.Instances) == 1 && found.Instances[0].Version == "1.0.0"
	})
}

func (s demoShop) checkOrigin(t *testing.T) {
	found, err := s.Naming().Query(t.Context(), client.QueryInstances{Service: "checkout"})
	require.NoError(t, err)
	require.Len(t, found.Instances, 1)

	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, fmt.Sprintf("http://127.0.0.1:%d/orders", found.Instances[0].Port), nil)
	require.NoError(t, err)
	req.Header.Set("Sec-Fetch-Site", "cross-site")

	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusForbidden, resp.StatusCode)
}

func (s demoShop) checkDeletion(t *testing.T) {
	require.NoError(t, s.MQ().DeleteQueue(t.Context(), "reviews"))
	s.waitForLog(t, "back-office", "consume")

	_, err := s.MQ().CreateQueue(t.Context(), "reviews", client.QueueSpec{})
	require.NoError(t, err)
	_, err = s.MQ().Enqueue(t.Context(), "reviews", client.NewMessageOf("", []byte("recovered")))
	require.NoError(t, err)
	s.waitForLog(t, "back-office", "recovered")
}

func (s demoShop) waitForLog(t *testing.T, service, word string) tracesapi.LogRecord {
	t.Helper()
	var found tracesapi.LogList
	wait.For(t, service+" logs "+word, func() bool {
		found, _ = s.Traces().Logs(t.Context(), tracesapi.LogsRequest{Service: service, Query: word})
		return len(found.Records) > 0
	})
	return found.Records[0]
}
