//go:build unix

package plugin

import (
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// startRedis returns the server's address, and a function that runs a command on it.
func startRedis(t *testing.T) (address string, command func(...string) string) {
	address = ports.Addr(t)
	host, port, _ := net.SplitHostPort(address)
	server := exec.CommandContext(t.Context(), "redis-server", "--bind", host, "--port", port, "--save", "", "--dir", t.TempDir())
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })

	command = func(args ...string) string {
		out, _ := exec.Command("redis-cli", append([]string{"-h", host, "-p", port}, args...)...).Output()
		return strings.TrimSpace(string(out))
	}
	wait.For(t, "Redis to start", func() bool { return command("ping") == "PONG" })
	return address, command
}

func TestRedisExample(t *testing.T) {
	slow.Test(t, "redis-server, and Python with the redis package")
	address, redis := startRedis(t)
	envFor := func(stream, mode string) connector.Env {
		env := envOf("../../../examples/plugin/redis_streams.py", map[string]string{"stream": stream},
			map[string]api.Credential{"url": {Value: "redis://" + address}})
		env.Task.Spec.Mode = mode
		return env
	}
	read := func(s connector.Source) connector.Batch {
		b, err := s.Read(t.Context())
		require.NoError(t, err)
		return b
	}

	redis("set", "plain", "1")
	require.Contains(t, Sink.Check(t.Context(), envFor("plain", ""))[0].Message, "WRONGTYPE")

	n, err := openedSink(t, envFor("orders", "")).Write(t.Context(), batchOf(`[9007199254740993, 0.10]`, `"two"`))
	require.NoError(t, err)
	require.Equal(t, 2, n)

	copying := openedSource(t, envFor("orders", api.ModeCopy), nil)
	require.Empty(t, read(copying).Records)
	copied := read(copying)
	require.Len(t, copied.Records, 2)
	require.JSONEq(t, `{"id":"1","type":"t","data":"[9007199254740993,0.10]"}`, string(copied.Records[0].Data))
	_, err = copying.Read(t.Context())
	require.Equal(t, io.EOF, err)

	following := openedSource(t, envFor("orders", api.ModeFollow), nil)
	require.Equal(t, copied.Position, read(following).Position)
	id := redis("xadd", "orders", "*", "bytes", "\xff")

	resumed := openedSource(t, envFor("orders", api.ModeFollow), copied.Position)
	for _, s := range []connector.Source{following, resumed} {
		b := read(s)
		require.Len(t, b.Records, 1)
		require.Equal(t, id, b.Records[0].Attribute("id"))
		require.JSONEq(t, `{"bytes":{"base64":"/w=="}}`, string(b.Records[0].Data))
	}
}
