package supervise

import (
	"bufio"
	"crypto/rand"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// startWorker starts a shell with a worker, which runs as another user if the test may change users.
func startWorker(t *testing.T, users *Users, tag string, other string) *Process {
	t.Helper()
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer reader.Close()
	defer writer.Close()

	script := `sh -c 'echo ready; exec sleep 600'; exit`
	if os.Geteuid() == 0 {
		script = "setpriv --reuid " + other + " " + script
	}
	p, err := Start(Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", script}, Env: []string{"PATH=/usr/bin:/bin"}, Dir: "/",
		User: User{UID: os.Geteuid()}, Output: writer, Tag: tag, Users: users,
	})
	require.NoError(t, err)

	line, err := bufio.NewReader(reader).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "ready\n", line)
	return p
}

func TestUsersAreThoseOfTheProcesses(t *testing.T) {
	var users Users
	own, tag := os.Geteuid(), rand.Text()
	require.False(t, users.Has(own))

	app := startWorker(t, &users, tag, "4242")
	outsider := startWorker(t, nil, tag, "4343")
	defer outsider.Stop(t.Context(), "SIGTERM", 0)
	require.True(t, users.Has(own))
	require.Equal(t, own == 0, users.Has(4242), "the worker that has dropped its privileges")
	require.False(t, users.Has(4343), "a process that only has the app's tag")

	require.NoError(t, app.Stop(t.Context(), "SIGTERM", 0))
	require.False(t, users.Has(own))
	require.False(t, users.Has(4242))
}

func TestNamedUserNeedsNoProcess(t *testing.T) {
	var users Users
	require.NoError(t, users.SetNamed(""))
	require.True(t, users.Has(os.Geteuid()))

	require.ErrorContains(t, users.SetNamed("no-such-user"), `"no-such-user"`)
	require.False(t, users.Has(os.Geteuid()))
}
