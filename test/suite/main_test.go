package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// enterSample changes into a new module with one package of tests.
func enterSample(t *testing.T, source string) {
	toolexec, err := os.ReadFile("../toolexec")
	require.NoError(t, err)

	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("test", 0o700))
	require.NoError(t, os.WriteFile("test/toolexec", toolexec, 0o700))
	t.Setenv("TEST_CPU_LOG", "")
	require.NoError(t, os.WriteFile("go.mod", []byte("module "+strings.TrimSuffix(modulePrefix, "/")+"\n"), 0o600))
	require.NoError(t, os.Mkdir("sample", 0o700))
	require.NoError(t, os.WriteFile("sample/sample_test.go", []byte("package sample\nimport \"testing\"\n"+source), 0o600))
}

func runSample(k kind, flags ...string) (string, error) {
	var out strings.Builder
	err := run(suite{kind: k, packages: everything}, flags, &out)
	return out.String(), err
}

func TestSlowSuiteRunsWhatTheQuickOneSkipped(t *testing.T) {
	enterSample(t, `
		func TestQuick(t *testing.T) { t.Log("noise") }
		func TestSlowSubtest(t *testing.T) {
			t.Run("slow", func(t *testing.T) { if testing.Short() { t.Skip() } })
		}
		func TestNever(t *testing.T) { t.Skip("needs a unicorn") }`)

	_, err := runSample(skippedByQuick)
	require.ErrorContains(t, err, "run make test first")

	out, err := runSample(quick)
	require.NoError(t, err)
	require.Contains(t, out, "2 passed, 0 failed, 1 skipped")
	require.NotContains(t, out, "noise")

	// A partial run must not shorten the list.
	_, err = runSample(quick, "-run", "Quick")
	require.NoError(t, err)

	out, err = runSample(skippedByQuick)
	require.Contains(t, out, "1 passed, 0 failed, 1 skipped")
	require.ErrorContains(t, err, "./sample TestNever was skipped")
	require.ErrorContains(t, err, "needs a unicorn")
}

func TestSuiteFailsWithTheCause(t *testing.T) {
	for source, want := range map[string]string{
		`func TestA(t *testing.T) { t.Run("b", func(t *testing.T) { t.Error("wrong result") }) }`: "wrong result",
		`func TestA(t *testing.T) { go func() { panic("crash") }(); select {} }`:                  "panic: crash",
		`func TestA(t *testing.T) { missing() }`:                                                  "undefined: missing",
		`func TestA(t *testing.T) {}; func TestMain(*testing.M) {}`:                               "./sample TestA did not run",
	} {
		t.Run(want, func(t *testing.T) {
			enterSample(t, source)
			out, err := runSample(inProcess)
			require.Error(t, err, source)
			require.Contains(t, out+err.Error(), want)
		})
	}
}
