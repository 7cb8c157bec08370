package hosts_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/services/operation"
)

// supervised is the program "web" as the only app of a host.
type supervised struct {
	*cluster
	host *agent
	ref  api.AppRef
}

func startSupervised(t *testing.T) supervised {
	if runtime.GOOS != "linux" {
		t.Skip("apps need Linux")
	}
	t.Parallel()
	c := startLocalSwitch(t)
	s := supervised{c, c.startAgent("web1"), api.AppRef{Name: "shop"}}

	_, err := c.Client.Apps().Apply(t.Context(), s.ref, api.AppSpec{
		Command: program("web"),
		Service: &api.ServiceSpec{Check: api.CheckSpec{HTTP: "/", Timeout: operation.Duration(time.Minute)}},
		Update:  api.UpdateSpec{HealthyFor: operation.Duration(time.Millisecond)},
	})
	require.NoError(t, err)
	return s
}

// awaitHealthy waits until the cluster shows the release as complete, with a process other than oldPID.
func (s supervised) awaitHealthy(oldPID int) (instance api.Instance) {
	s.T.Helper()
	s.Eventually("the app is healthy", func(ctx context.Context) error {
		app, err := s.Client.Apps().Get(ctx, s.ref)
		if err != nil || app.State != api.AppRunning || app.Healthy != 1 || app.Instances[0].PID == oldPID {
			return fmt.Errorf("%+v, %v", app, err)
		}
		instance = app.Instances[0]
		return nil
	})
	return instance
}

func (s supervised) awaitRegistered(count int) (instances []client.Instance) {
	s.T.Helper()
	s.Eventually("discovery follows", func(ctx context.Context) error {
		found, err := s.Client.Naming().Query(ctx, client.QueryInstances{Service: s.ref.Name})
		if instances = found.Instances; err != nil || len(instances) != count {
			return fmt.Errorf("%+v, %v", instances, err)
		}
		return nil
	})
	return instances
}

// awaitResponse asks the app itself for its PID, until that differs from oldPID.
func (s supervised) awaitResponse(port, oldPID int) (pid int) {
	s.T.Helper()
	s.Eventually("the app responds", func(ctx context.Context) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(s.host.address, strconv.Itoa(port)), nil)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		body, _ := io.ReadAll(response.Body)
		if _, err := fmt.Sscanf(string(body), "web1 1 %d", &pid); err != nil || pid == oldPID {
			return fmt.Errorf("%q, %v", body, err)
		}
		return nil
	})
	return pid
}

// An upgrade of all agents must not take their apps out of discovery.
func TestAppStaysRegisteredWhileItsAgentRestarts(t *testing.T) {
	s := startSupervised(t)
	s.awaitHealthy(0)
	s.awaitRegistered(1)

	s.host.Terminate()
	found, err := s.Client.Naming().Query(t.Context(), client.QueryInstances{Service: s.ref.Name})
	require.NoError(t, err)
	require.Len(t, found.Instances, 1)
	require.Zero(t, s.host.ExitCode())
}

func TestAppStopsWhenItsMachineShutsDown(t *testing.T) {
	s := startSupervised(t)
	first := s.awaitHealthy(0)
	s.host.Terminate()

	tools := t.TempDir()
	syscall.ForkLock.RLock() // a child that is forked now would keep the script open for writing
	err := os.WriteFile(filepath.Join(tools, "systemctl"), []byte("#!/bin/sh\necho stopping\nexit 1\n"), 0o700)
	syscall.ForkLock.RUnlock()
	require.NoError(t, err)
	s.host.env = []string{"PATH=" + tools}
	s.host.start()
	s.awaitRegistered(1)

	s.host.Terminate()
	require.Zero(t, s.host.ExitCode())
	require.Empty(t, s.host.appProcesses())
	s.awaitRegistered(0)

	s.host.start()
	require.Zero(t, s.awaitHealthy(first.PID).Restarts)
}

// The next agent adopts the process of a killed agent, restarts it when it is killed, and leaves nothing behind
// after a stop (nomad#5593).
func TestAppOutlivesItsAgent(t *testing.T) {
	s := startSupervised(t)
	first := s.awaitHealthy(0)
	entry := s.awaitRegistered(1)[0]
	require.Equal(t, []any{"web1", []string{s.host.address}, first.Port}, []any{entry.ID, entry.Addresses, entry.Port})

	s.host.Kill()
	require.Equal(t, first.PID, s.awaitResponse(first.Port, 0))
	s.host.start()
	s.host.awaitLog("adopted the process")
	require.Equal(t, []int{first.PID}, s.host.appProcesses())

	require.NoError(t, syscall.Kill(first.PID, syscall.SIGKILL))
	second := s.awaitHealthy(first.PID)
	require.Equal(t, 1, second.Restarts)
	require.Regexp(t, `signal 9|unknown exit status`, second.Message, "older kernels keep no status")
	s.awaitRegistered(1)
	s.Eventually("the log has the output of both processes", func(ctx context.Context) error {
		logs, err := s.Client.Apps().Logs(ctx, api.LogsRequest{AppRef: s.ref})
		if err != nil || len(logs) != 1 || strings.Count(logs[0].Text, "listening on") != 2 {
			return fmt.Errorf("%+v, %v", logs, err)
		}
		return nil
	})

	_, err := s.Client.Apps().Stop(t.Context(), s.ref)
	require.NoError(t, err)
	s.awaitRegistered(0)
	s.Eventually("no process is left", func(context.Context) error {
		if pids := s.host.appProcesses(); len(pids) > 0 {
			return fmt.Errorf("%v", pids)
		}
		return nil
	})
}

// nomad#17974, nomad#4151: a host that reboots without the cluster starts its app, and the return
// of the cluster does not restart it.
func TestAppStartsAfterARebootWithoutTheCluster(t *testing.T) {
	s := startSupervised(t)
	first := s.awaitHealthy(0)

	s.Nodes[0].Kill()
	s.host.Kill()
	s.host.killApps()
	s.host.launch()
	pid := s.awaitResponse(first.Port, first.PID)

	s.Restart(s.Nodes[0])
	require.Equal(t, pid, s.awaitHealthy(first.PID).PID)
	s.awaitRegistered(1)
}
