// Package hosts_test runs hosts, commands and apps with real server and agent processes.
package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/test/harness"
)

var (
	bin  string // nekoq
	self string // this test binary, which doubles as the programs that hosts run
)

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == programArg {
		runProgram(os.Args[2], os.Args[3:])
		return
	}

	var err error
	if self, err = os.Executable(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	harness.Main(m, &bin)
}

// cluster is server processes, a client with all permissions, and the agents of the test.
type cluster struct {
	*harness.Cluster
	agents []*agent
}

// shortIntervals make heartbeats quick. Hosts go offline late, so that a stalled machine fails no
// test; a test that waits for it adds offlineSoon.
var shortIntervals = []string{"hosts.heartbeat_interval=200ms", "hosts.metrics_interval=1s", "hosts.offline_after=10m"}

const offlineSoon = "hosts.offline_after=2s"

// startLocalSwitch starts one server without TLS and authentication. Settings are KEY=VALUE.
func startLocalSwitch(t *testing.T, settings ...string) *cluster {
	return withAgents(harness.StartLocalSwitch(t, bin, slices.Concat(shortIntervals, settings)...))
}

// startCluster starts three voting nodes with TLS and authentication.
func startCluster(t *testing.T, settings ...string) *cluster {
	return withAgents(harness.StartCluster(t, bin, slices.Concat(shortIntervals, settings)...))
}

func withAgents(servers *harness.Cluster) *cluster {
	c := &cluster{Cluster: servers}
	c.T.Cleanup(func() {
		for _, a := range c.agents {
			if a.Process != nil {
				a.Kill()
			}
			a.killApps()
		}
	})
	return c
}

// invite returns an enrolment token.
func (c *cluster) invite(r api.InviteRequest) string {
	c.T.Helper()
	invite, err := c.Client.Hosts().Invite(c.T.Context(), r)
	require.NoError(c.T, err)
	return invite.Token
}

// awaitHost waits until a host is online, or offline.
func (c *cluster) awaitHost(name string, online bool) (host api.Host) {
	c.T.Helper()
	c.Eventually(name+" has online="+strconv.FormatBool(online), func(ctx context.Context) (err error) {
		if host, err = c.Client.Hosts().Get(ctx, name); err == nil && host.Online != online {
			err = errors.New("it does not")
		}
		return err
	})
	return host
}

// run dispatches a command and returns its results by host.
func (c *cluster) run(r api.DispatchRequest) map[string]api.Result {
	c.T.Helper()
	return c.results(c.dispatch(r))
}

// dispatch starts a command and returns its ID.
func (c *cluster) dispatch(r api.DispatchRequest) uint64 {
	c.T.Helper()
	command, err := c.Client.Hosts().Dispatch(c.T.Context(), r)
	require.NoError(c.T, err)
	return command.ID
}

// results waits for a command to finish, and returns its results by host.
func (c *cluster) results(id uint64) map[string]api.Result {
	c.T.Helper()
	byHost := map[string]api.Result{}
	c.Eventually("the command finishes", func(ctx context.Context) error {
		results, err := c.Client.Hosts().Results(ctx, id)
		for _, r := range results {
			byHost[r.Host] = r
			if !api.IsFinal(r.State) {
				err = errs.New(errs.NotReady, "%s is %s", r.Host, r.State)
			}
		}
		return err
	})
	return byHost
}
