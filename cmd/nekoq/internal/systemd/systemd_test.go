package systemd

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestServiceReportsAfterHidingTheSocket(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket is short
	manager, err := net.ListenPacket("unixgram", "notify")
	require.NoError(t, err)
	defer manager.Close()
	receive := func() string {
		message := make([]byte, 100)
		n, _, err := manager.ReadFrom(message)
		require.NoError(t, err)
		return string(message[:n])
	}

	t.Setenv(notifyVariable, "notify")
	t.Setenv(exitCodeVariable, "78")
	s, err := FromEnvironment(t.Output())
	require.NoError(t, err)
	s.HideFromChildren()
	assert.Empty(t, os.Getenv(notifyVariable)+os.Getenv(exitCodeVariable))

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	s.ExtendTimeout(ended)
	assert.Equal(t, "EXTEND_TIMEOUT_USEC=60000000", receive())
	assert.Equal(t, 78, s.InvalidExitCode(2))

	s.Ready()
	assert.Equal(t, "READY=1", receive())
	assert.Equal(t, 2, s.InvalidExitCode(2), "a failure after the start deserves a restart")
}

func TestInvalidExitCodeIsChecked(t *testing.T) {
	for _, text := range []string{"0", "126", "-1", "seven"} {
		t.Setenv(exitCodeVariable, text)
		_, err := FromEnvironment(io.Discard)
		assert.ErrorContains(t, err, "1 to 125", text)
	}
}

func TestIsShuttingDown(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for state, want := range map[string]bool{"stopping": true, "degraded": false, "starting": false} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\necho "+state+"\nexit 1\n"), 0o700))
		stopping, err := IsShuttingDown()
		require.NoError(t, err)
		assert.Equal(t, want, stopping, state)
	}
}

// The results are those of systemd 252.
func TestParseEnvironment(t *testing.T) {
	for text, want := range map[string][]string{
		"":                              nil,
		"# A=1\n ; B=2\n\n  \nC\nD=4":   {"D=4"},
		" A = one  two  \r\nB=\n":       {"A=one  two", "B="},
		`A=x "y" 'z' # no comment`:      {`A=x "y" 'z' # no comment`},
		"A='one\\\n two' \"$B\"c\nC=3":  {"A=one\\\n two$Bc", "C=3"},
		`A="\"\\\$\n"`:                  {`A="\$\n`},
		"A=one\\\ntwo\\ \nB=\"x\\\ny\"": {"A=onetwo ", "B=xy"},
		`A=["a", "b"]`:                  {`A=["a", "b"]`},
		`A="unfinished`:                 {"A=unfinished"},
	} {
		assert.Equal(t, want, parseEnvironment(text), "%q", text)
	}
}

func TestEnvironmentFileHasALimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "nekoq.env")
	require.NoError(t, os.WriteFile(path, []byte(strings.Repeat("#", maxEnvironmentBytes+1)), 0o600))
	_, err := ReadEnvironment(path)
	assert.ErrorContains(t, err, "larger than the limit")
}
