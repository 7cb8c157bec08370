package cli

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/server"
	"nekoq/services/backup"
	"nekoq/services/errs"
	"nekoq/services/localswitch"
)

// The commands that create, verify and restore a backup each print a summary.
func TestBackupCommands(t *testing.T) {
	node := localswitch.ForTest(t).App()
	s, dir := setup{connect: on(node)}, t.TempDir()
	file, data := filepath.Join(dir, "monday.nqb"), filepath.Join(dir, "data")
	says := func(code int, text string, args ...string) {
		t.Helper()
		r := run(t, s, args...)
		require.Equal(t, code, r.code, r.errOut)
		require.Contains(t, r.out+r.errOut, text)
	}
	says(0, "", "kv", "put", "a", "b")

	says(0, "monday.nqb: ", "backup", file)
	says(exit.Conflict, "already exists", "backup", file)
	says(0, "warehouse", "backup", "verify", file)
	says(0, "warehouse", "backup", "verify", file, "--max-age", "1d")
	says(exit.Error, "the backup is too old", "backup", "verify", file, "--max-age", "1ns")
	says(exit.Usage, "a duration above 0", "backup", "verify", file, "--max-age", "")
	says(0, "revisions resume at", "restore", file, "--data-dir", data)
	says(exit.Error, "not empty", "restore", file, "--data-dir", data)
	says(0, "has no backup directory", "backup", "list")
	says(0, "none: set backup.url", "backup", "status")
	says(0, "the copy is held", "restore", file, "--data-dir", t.TempDir())
	says(0, `"held": false`, "restore", file, "--data-dir", t.TempDir(), "--hold=false", "-o", "json")
	says(exit.Error, "the backup has no CA", "restore", file, "--data-dir", t.TempDir(), "--keep-ca")
	require.Contains(t, run(t, s, "restore", file, "--data-dir", t.TempDir(), "--at", "1m").errOut, "--at needs a URL")

	whole, err := os.ReadFile(file)
	require.NoError(t, err)

	// An incomplete backup replaces a file only on request.
	server.Find[*backup.Service](node).OutOfReach = func(context.Context, bool) ([]string, error) { return []string{"the orders"}, nil }
	const incomplete = "the backup is incomplete: it lacks the orders"
	says(exit.For(errs.FailedPrecond), incomplete, "backup", file, "--force")
	kept, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, whole, kept)
	require.NoFileExists(t, file+".part")

	says(0, incomplete, "backup", file, "--force", "--allow-incomplete")
	says(0, incomplete, "backup", "-", "--allow-incomplete")
	says(0, incomplete, "backup", "verify", file, "--allow-incomplete")
	says(exit.Error, "SERVICE", "backup", "verify", file)
	says(exit.Error, `"services"`, "backup", "verify", file, "-o", "json")
	says(0, incomplete, "restore", file, "--data-dir", t.TempDir())

	require.NoError(t, os.WriteFile(file, whole[:len(whole)/2], 0o600))
	says(exit.Error, "the backup is truncated", "backup", "verify", file)
}

func TestAMistypedSubcommandNamesNoFile(t *testing.T) {
	for line, want := range map[string]string{
		"stauts":                    "did you mean nekoq backup status?",
		"Status":                    "did you mean nekoq backup status?",
		"stat":                      "did you mean nekoq backup status?",
		"info":                      "did you mean nekoq backup status?",
		"lsit":                      "(for a file of that name, write ./lsit)",
		"verfy monday.nqb":          "did you mean nekoq backup verify?",
		"verfy s3://bucket --key k": "did you mean nekoq backup verify?",
		"restore monday.nqb":        "did you mean nekoq restore?",
		"help":                      "see nekoq backup --help",
	} {
		r := run(t, setup{}, strings.Fields("backup "+line)...)
		require.Equal(t, exit.Usage, r.code, line)
		require.Contains(t, r.errOut, want, line)
	}

	cmd, _, err := newApp(invocation.Env{Terminal: true}).root().Find([]string{"backup"})
	require.NoError(t, err)
	for _, file := range strings.Fields("monday saturday latest last first daily full test stage cluster save1 ./stauts status.nqb -") {
		require.NoError(t, cmd.ValidateArgs([]string{file}), file)
	}
}

func TestAScriptMayNameItsBackupLikeASubcommand(t *testing.T) {
	devNull, err := os.Open(os.DevNull)
	require.NoError(t, err)
	defer devNull.Close()

	for name, env := range map[string]invocation.Env{
		"output to a pipe":          {},
		"cron, output to /dev/null": {Stdin: devNull, Terminal: true},
	} {
		var errOut strings.Builder
		env.Stderr = &errOut
		cmd, _, err := newApp(env).root().Find([]string{"backup"})
		require.NoError(t, err)

		require.NoError(t, cmd.ValidateArgs([]string{"now"}), name)
		require.Contains(t, errOut.String(), "warning: now is taken as a file", name)
		require.ErrorContains(t, cmd.ValidateArgs([]string{"verfy", "monday.nqb"}), "did you mean nekoq backup verify?", name)
	}
}
