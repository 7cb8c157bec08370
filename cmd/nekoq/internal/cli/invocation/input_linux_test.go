package invocation

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// openPTY returns both ends of a new pseudo-terminal.
func openPTY(t *testing.T) (keyboard, tty *os.File) {
	open := func(name string) *os.File {
		f, err := os.OpenFile(name, os.O_RDWR|unix.O_NOCTTY, 0)
		require.NoError(t, err)
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	keyboard = open("/dev/ptmx")
	require.NoError(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	return keyboard, open("/dev/pts/" + strconv.Itoa(n))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestTypedPasswordsAreHidden(t *testing.T) {
	keyboard, tty := openPTY(t)
	echoes := func() bool {
		mode, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
		require.NoError(t, err)
		return mode.Lflag&unix.ECHO != 0
	}

	var s State
	var screen strings.Builder
	s.Stdin, s.Stderr = tty, writerFunc(func(b []byte) (int, error) {
		require.False(t, echoes(), "echo is on at the prompt")
		return screen.Write(b)
	})
	_, err := keyboard.WriteString("first\nsecond\n")
	require.NoError(t, err)

	for _, want := range []string{"first", "second"} {
		screen.Reset()
		got, err := s.ReadPassword("password")
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.Equal(t, "password: \r\n", screen.String())
		require.True(t, echoes(), "echo was not restored")
	}

	s.Stderr = writerFunc(func(b []byte) (int, error) {
		_, err := keyboard.WriteString("half\x03")
		return len(b), err
	})
	_, err = s.ReadPassword("password")
	require.Error(t, err, "Ctrl-C cancels the prompt")
	require.True(t, echoes(), "echo was not restored")
}
