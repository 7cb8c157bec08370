package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// newAccessTerminal returns a terminal on a server with authentication, in which the anonymous user is an
// administrator, and a token of the operator "app".
func newAccessTerminal(t *testing.T) (*terminal, *api.NewToken) {
	s := newTerminal(t)
	s.ok(t, "", "auth user set anonymous --role root")
	s.ok(t, "", "auth user set app --role system:operator")
	s.ok(t, "", "auth enable")

	token, err := client.Call(t.Context(), s.c, &api.CreateToken, &api.CreateTokenRequest{User: "app"})
	require.NoError(t, err)
	return s, token
}

// withToken splits a command line, and adds the token ahead of any "--".
func withToken(line string, token *api.NewToken) []string {
	return slices.Insert(strings.Fields(line), 1, "--token", token.Text)
}

func requireDenied(t *testing.T, r result, code errs.Code, line string) {
	t.Helper()
	require.Equal(t, exit.Denied, r.code, "%s: %s", line, r.errOut)
	require.Equal(t, 1, strings.Count(r.errOut, "("+string(code)+")"), "%s: %s", line, r.errOut)
}

func TestLongRunningCommandsEndWithTheirAccess(t *testing.T) {
	const renewal = 5 * time.Second // a command without an open request notices at its next one
	commands := []struct {
		line   string
		within time.Duration
	}{
		{"area watch", 0},
		{"cluster log --follow", 0},
		{"config watch group", 0},
		{"elect election me", renewal},
		{"job logs queued --follow", 0},
		{"job work idle -- true", 0},
		{"kv election election --watch", 0},
		{"kv folder folder/", 0},
		{"kv lease keepalive LEASE --hold", renewal},
		{"kv lock lock --watch", 0},
		{"kv watch key", 0},
		{"lock lock", renewal},
		{"lock lock --holder rival", renewal},
		{"logs --follow", 0},
		{"mq pull queue --wait 50s", 0},
		{"mq sub queue", 0},
		{"svc watch shop", 0},
	}

	// The first handler of signals starts goroutines of the runtime, which must not belong to virtual time.
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	stop()

	for _, loss := range []struct {
		line string
		code errs.Code
	}{
		{"auth token revoke TOKEN", errs.Unauthenticated},
		{"auth user delete app", errs.Unauthenticated},
		{"auth user set app --role=", errs.Forbidden},
	} {
		virtual.Run(t, loss.line, func(t *testing.T) {
			s, token := newAccessTerminal(t)
			s.ok(t, "", "mq queues create queue")
			s.ok(t, `{"name": "queued", "target": {"worker": {"queue": "unserved"}}}`, "job apply -f -")
			s.ok(t, "", "job run queued")
			lease, err := s.c.Leases().Grant(t.Context(), 3*renewal)
			require.NoError(t, err)
			s.ok(t, "", fmt.Sprint("kv put leased value --lease ", lease.ID))
			fill := strings.NewReplacer("LEASE", fmt.Sprint(lease.ID), "TOKEN", token.ID).Replace

			var running []*background
			for _, c := range commands {
				running = append(running, s.start("", withToken(fill(c.line), token)...))
			}
			time.Sleep(time.Second)
			for i, b := range running {
				require.Empty(t, b.code, "%s ended early: %s", commands[i].line, b.errOut.String())
			}

			s.ok(t, "", fill(loss.line))
			for _, within := range []time.Duration{0, renewal} {
				time.Sleep(within + time.Second)
				for i, b := range running {
					if commands[i].within == within {
						require.NotEmpty(t, b.code, "%s is still running", commands[i].line)
						requireDenied(t, s.end(b), loss.code, commands[i].line)
					}
				}
			}
		})
	}
}

// Child processes need the real clock.
func TestChildProcessesEndWithTheirAccess(t *testing.T) {
	t.Parallel()
	s, token := newAccessTerminal(t)
	s.ok(t, "", "mq topics create topic")
	s.ok(t, "", "mq queues create queue")
	s.ok(t, "", "mq bind topic queue")
	s.ok(t, "", "mq publish topic content")
	s.ok(t, `{"name": "job", "target": {"worker": {"queue": "busy"}}}`, "job apply -f -")
	s.ok(t, "", "job run job")

	running := map[string]*background{}
	for _, line := range []string{"job work busy", "lock lock --ttl 15s", "mq sub queue --ack-wait 2s"} {
		started := filepath.Join(t.TempDir(), "started")
		running[line] = s.start("", append(withToken(line, token), "--", "sh", "-c", `: > "$0"; exec sleep 600`, started)...)
		wait.NoError(t, line+" has started its child", func() error { _, err := os.Stat(started); return err })
	}

	s.ok(t, "", "auth token revoke "+token.ID)
	for line, b := range running {
		requireDenied(t, s.end(b), errs.Unauthenticated, line)
	}
}

func TestServicesOutlastADenial(t *testing.T) {
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt) // as above
	stop()

	virtual.Test(t, func(t *testing.T) {
		s, token := newAccessTerminal(t)
		running := []*background{
			s.start("", withToken("svc register shop --port 80", token)...),
			s.start("", withToken("connect --name runtime", token)...),
		}
		time.Sleep(time.Second)

		s.ok(t, "", "auth user set app --role=")
		time.Sleep(time.Minute)
		for _, b := range running {
			require.Empty(t, b.code, b.errOut.String())
			require.Contains(t, b.errOut.String(), "app may not")
		}

		s.ok(t, "", "auth user set app --role system:operator")
		time.Sleep(time.Minute)
		require.Contains(t, s.svc("show", "shop"), ":80")
	})
}

// idleSource has nothing to copy, so its migration writes nothing that could be denied.
type idleSource struct{ *modelSource }

func (idleSource) Sync(ctx context.Context, _ *migrate.Run) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestIdleMigrationEndsWithItsAccess(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, token := newAccessTerminal(t)
		s.ok(t, "", "auth user set app --role root")
		c, err := on(s.sw)(client.Config{Endpoints: []string{"in-process"}, Token: token.Text})
		require.NoError(t, err)
		defer c.Close()

		source, ended := newModelSource(t, c), make(chan error, 1)
		go func() { ended <- source.newRun(migrate.Follow).Execute(t.Context(), idleSource{source}) }()
		time.Sleep(time.Second)
		require.Empty(t, ended)

		s.ok(t, "", "auth token revoke "+token.ID)
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(wait.Receive(t, "the migration ends", ended)))
	})
}

// The library logs a denial, and recovers when the permission returns.
func TestLibraryOutlastsADenial(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, token := newAccessTerminal(t)
		var log safeBuffer
		c, err := on(s.sw)(client.Config{Endpoints: []string{"in-process"}, Token: token.Text, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		defer c.Close()

		instance, err := c.Naming().Register(t.Context(), client.Registration{Service: "shop", InstanceSpec: client.InstanceSpec{Port: 80}})
		require.NoError(t, err)
		listener, err := c.Conf().Subscribe(t.Context(), client.ConfSubscription{Group: "group"})
		require.NoError(t, err)
		short, err := c.Leases().Session(t.Context(), 3*time.Second)
		require.NoError(t, err)
		long, err := c.Leases().Session(t.Context(), 24*time.Second)
		require.NoError(t, err)
		defer long.Abandon()

		s.ok(t, "", "auth user set app --role=")
		time.Sleep(10 * time.Second)
		for _, denied := range []string{"write service/default/shop", "watch config/default/group", "write lease"} {
			require.Len(t, regexp.MustCompile(`denies background work.* `+denied).FindAllString(log.String(), -1), 1, log.String())
		}
		require.ErrorContains(t, short.Err(), "app may not")

		s.ok(t, "", "auth user set app --role system:operator")
		time.Sleep(30 * time.Second)
		require.NoError(t, errors.Join(instance.Err(), listener.Err(), long.Err()))
	})
}
