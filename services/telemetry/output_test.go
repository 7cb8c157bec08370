package telemetry

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

// A blocked log output does not block the node, and later gets a warning about the dropped lines.
func TestBlockedOutputDropsLines(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		o := newOutput(w, DefaultConfig())
		for _, line := range []string{"one\n", "two\n", "three\n"} {
			n, err := o.Write([]byte(line))
			require.NoError(t, err)
			require.Equal(t, len(line), n)
		}

		var got bytes.Buffer
		read := make(chan struct{})
		go func() {
			defer close(read)
			_, _ = io.Copy(&got, r)
		}()
		o.writeLock <- struct{}{} // the first line is written by now
		<-o.writeLock
		_, err := o.Write([]byte("four\n"))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		<-read
		require.Regexp(t, `^one\ntime=\S+ level=WARN msg="log entries were dropped because the log output was blocked" lost_writes=2\nfour\n$`, got.String())

		_, err = o.Write([]byte("five\n")) // the reader has stopped
		require.NoError(t, err)
	})
}
