package sdk_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPythonSuite(t *testing.T) {
	t.Parallel()

	// Debian's Python has Pydantic 1, and the suite needs version 2.
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	interpreter := filepath.Join(cache, "nekoq/python-suite/bin/python")
	require.FileExists(t, interpreter, "run `.ci/deps full`, which installs it")

	output(t, pythonAt(t, interpreter, "-m", "pytest", "-q", "-p", "no:cacheprovider"))
}

func TestTypeScriptSuite(t *testing.T) {
	t.Parallel()
	output(t, node(t, "npm", "test"))
}
