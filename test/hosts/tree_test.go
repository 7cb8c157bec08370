package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	access "nekoq/services/access/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/slow"
)

// The leader of the middle cluster is killed while a command runs below it.
func TestTreeSurvivesTheLossOfAChildLeader(t *testing.T) {
	slow.Test(t, "it starts five servers and waits for an election")
	t.Parallel()
	root, eu, paris := startLocalSwitch(t), startCluster(t), startLocalSwitch(t)
	eu.startAgent("web1")
	paris.startAgent("web2")

	eu.Eventually("the user parent has its permissions", func(ctx context.Context) error {
		_, err := client.Call(ctx, eu.Client, &access.SetRole, &access.SetRoleRequest{Role: "parent", Rules: []string{"allow write command/sh", "allow write host/*"}})
		if err == nil {
			_, err = client.Call(ctx, eu.Client, &access.SetUser, &access.SetUserRequest{User: api.ParentUser, Roles: &[]string{"parent"}})
		}
		return err
	})
	require.Contains(t, eu.MustNekoq("cluster", "attach", root.invite(api.InviteRequest{}), "--name", "eu"), "Attached as eu")
	paris.MustNekoq("cluster", "attach", eu.invite(api.InviteRequest{}), "--name", "paris")
	root.awaitHost("eu", true)
	eu.awaitHost("paris", true)

	// Each execution appends a line, and then waits for a file.
	executions, release := filepath.Join(root.Dir, "executions"), filepath.Join(root.Dir, "release")
	script := fmt.Sprintf("echo x >> %[1]s; while [ -e %[1]s ] && [ ! -e %[2]s ]; do sleep 0.1; done; echo done", executions, release)
	command := root.dispatch(api.DispatchRequest{
		Selector: api.Selector{All: true, Deep: true}, Message: api.Message{Command: "sh", Args: []string{script}},
		Pacing: api.Pacing{Timeout: operation.Duration(10 * time.Minute)},
	})
	root.Eventually("both hosts have started", func(context.Context) error {
		if text, _ := os.ReadFile(executions); string(text) != "x\nx\n" {
			return fmt.Errorf("executions: %q", text)
		}
		return nil
	})

	eu.Leader().Kill()
	eu.Eventually("the new leader holds the link", func(ctx context.Context) error {
		link, err := client.Call(ctx, eu.Client, &api.GetUplink, &api.UplinkRequest{})
		if err == nil && link.State != api.UplinkConnected {
			err = errors.New(link.Error)
		}
		return err
	})
	require.NoError(t, os.WriteFile(release, nil, 0o600))

	result := root.results(command)["eu"]
	require.Equal(t, api.OK, result.State, "%+v", result)
	require.Len(t, result.Children, 2)
	require.Equal(t, "done\n", result.Children[0].Children[0].Stdout, "paris/web2")
	require.Equal(t, "done\n", result.Children[1].Stdout, "web1")

	text, err := os.ReadFile(executions)
	require.NoError(t, err)
	require.Equal(t, "x\nx\n", string(text))

	require.Regexp(t, `name +paris`, paris.MustNekoq("cluster", "uplink"))
	paris.MustNekoq("cluster", "detach")
	require.Regexp(t, `state +detached`, paris.MustNekoq("cluster", "uplink"))
}
