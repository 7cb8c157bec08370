package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
)

// Invalid certificate files are rejected before a server is contacted.
func TestInvalidTLSFiles(t *testing.T) {
	none := filepath.Join(t.TempDir(), "none.pem")
	require.NoError(t, os.WriteFile(none, []byte("no certificate"), 0o600))
	for want, args := range map[string][]string{
		"missing.pem":                 {"--ca", "missing.pem"},
		"a PEM file":                  {"--ca", none},
		"use --cert-key if":           {"--cert", none},
		"--cert-key requires --cert":  {"--cert-key", none},
		"host:port, such as 127.0.0.": {"--endpoints", "tls://nowhere"},
	} {
		r := run(t, setup{}, append([]string{"kv", "get", "a"}, args...)...)
		require.Equal(t, exit.Usage, r.code, want)
		require.Contains(t, r.errOut, want)
	}
}
