package client_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/localswitch"
	"nekoq/services/testkit/slow"
)

// The examples in go doc cannot start a server, so "go test ./client" only compiles them.
func TestExamples(t *testing.T) {
	slow.Test(t, "it compiles the examples")
	source, err := os.ReadFile("../../client/example_test.go")
	require.NoError(t, err)
	runnable := filepath.Join(t.TempDir(), "example_test.go")
	require.NoError(t, os.WriteFile(runnable, []byte(strings.ReplaceAll(string(source), "// Prints:", "// Output:")), 0o600))

	localswitch.ForTestWith(t, localswitch.Options{SetEnv: true})
	out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-v", runnable).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, strings.Count(string(source), "\nfunc Example"), strings.Count(string(out), "--- PASS"), "%s", out)
}
