package process

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// StartDemo runs "nekoq serve --demo" on free ports until the test ends, and returns when it is ready.
func StartDemo(t testing.TB, bin string, env []string, settings ...string) *Nekoq {
	t.Helper()
	return StartServing(t, bin, []string{"--demo"}, env, settings...)
}

// StartServing is StartDemo with other flags of "nekoq serve".
func StartServing(t testing.TB, bin string, flags, env []string, settings ...string) *Nekoq {
	t.Helper()
	addrs, err := FreePorts(portsPerNode)
	require.NoError(t, err)

	n := &Nekoq{ID: "demo", bin: bin}
	n.assignPorts(addrs)
	n.args = slices.Concat([]string{"serve"}, flags, n.listenFlags())
	for _, s := range append([]string{WithAMQP}, settings...) {
		n.args = append(n.args, "--set", s)
	}

	n.Process, err = Start(t.TempDir(), n.ID, env, bin, n.Args()...)
	require.NoError(t, err)
	t.Cleanup(n.Terminate)

	n.WaitReady(t)
	return n
}
