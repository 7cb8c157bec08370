package filter

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"nekoq/internal/wake"
	"nekoq/services/doors"
)

func TestStalledPublishersGiveWayToOneThatSends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, stalledClients = 1 << 20, 40
		cfg := doors.DefaultConfig()
		cfg.MemoryBytes = 16 << 20
		door := doors.New(cfg, slog.New(slog.DiscardHandler)).Door("nats")

		// publish returns a channel that is closed when the filter has taken the bytes.
		publish := func(bytes int) (*Filter, <-chan struct{}) {
			client, conn := net.Pipe()
			t.Cleanup(func() { _ = client.Close() })

			f := admitted(t, conn, &ordersHandoff{})
			f.conn = conn
			f.deps.MaxMessageBytes = size
			f.incomplete.memory.Init(door, f)
			go func() { _, _ = io.Copy(io.Discard, f) }()

			sent := make(chan struct{})
			go func() {
				if _, err := client.Write(append(fmt.Appendf(nil, "PUB news %d\r\n", size), make([]byte, bytes)...)); err == nil {
					close(sent)
				}
			}()
			return f, sent
		}

		var stalled []*Filter
		for range stalledClients {
			f, _ := publish(size / 2)
			stalled = append(stalled, f)
		}
		synctest.Wait()

		healthy, sent := publish(size + len("\r\n"))
		<-sent
		synctest.Wait()
		require.False(t, wake.IsClosed(healthy.closed))

		evicted := 0
		for _, f := range stalled {
			if wake.IsClosed(f.closed) {
				evicted++
			}
		}
		require.Positive(t, evicted)
	})
}
