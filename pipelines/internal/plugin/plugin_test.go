//go:build unix

package plugin

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/pipelines/steps"
	"nekoq/services/testkit/wait"
)

// The test binary is a plug-in if it is called by this name.
const scriptedName = "scripted-plugin"

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == scriptedName {
		runScripted()
		syscall.Exit(0) // os.Exit would wait for the race detector
	}
	exitTimeout = time.Minute // a slow machine must not get a plug-in killed
	os.Exit(m.Run())
}

// runScripted logs each request and answers it with the next line of its config, or acts on that line.
func runScripted() {
	var script []string
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, maxLineBytes)
	for input.Scan() {
		var r struct {
			ID     json.Number
			Config *[]string
		}
		r.Config = &script
		_ = json.Unmarshal(input.Bytes(), &r)
		fmt.Fprintln(os.Stderr, input.Text())

		action, argument, _ := strings.Cut(script[0], " ")
		line := script[0]
		script = script[1:]
		switch action {
		case "exit":
			fmt.Fprintln(os.Stderr, argument)
			syscall.Exit(3)
		case "hang":
			time.Sleep(5 * time.Minute)
		case "flood":
			line = strings.Repeat("x", maxLineBytes)
		case "environment":
			fmt.Fprintln(os.Stderr, strings.Join(os.Environ(), "\n"))
			line = ok
		case "spawn": // a child that holds a named pipe open
			child := exec.Command("sleep", "300")
			child.Stdout, _ = os.OpenFile(argument, os.O_WRONLY, 0)
			if child.Start() == nil {
				line = ok
			}
		}
		fmt.Println(strings.Replace(line, "{", `{"id":`+r.ID.String()+",", 1))
	}
}

const ok = `{"type":"ok"}`

// scripted returns the environment of a scripted plug-in, and its log, which is complete after Close.
func scripted(t *testing.T, script ...string) (connector.Env, *bytes.Buffer) {
	self, err := os.Executable()
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), scriptedName)
	require.NoError(t, os.Symlink(self, path))

	env, log := envOf(path, script, map[string]api.Credential{"password": {Value: "hunter2"}}), &bytes.Buffer{}
	env.Logger = slog.New(slog.NewTextHandler(log, nil))
	return env, log
}

func envOf(path string, config any, secrets map[string]api.Credential) connector.Env {
	text, _ := json.Marshal(config)
	p := &api.Plugin{Name: "p", Config: text, Secrets: secrets}
	return connector.Env{
		Task:    api.Task{Pipeline: "orders", Token: 42, Spec: api.Spec{Source: api.Source{Plugin: p}, Sink: api.Sink{Plugin: p}}},
		Plugins: map[string]string{"p": path},
	}
}

func unescaped(log *bytes.Buffer) string { return strings.ReplaceAll(log.String(), `\"`, `"`) }

func openedSink(t *testing.T, env connector.Env) connector.Sink {
	s, err := Sink.Open(t.Context(), env)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	s.(*sink).limit = api.MaxBatchRecords
	return s
}

func openedSource(t *testing.T, env connector.Env, position []byte) connector.Source {
	s, err := Source.Open(t.Context(), env, position)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func batchOf(data ...string) (b connector.Batch) {
	for i, text := range data {
		b.Records = append(b.Records, connector.NewKind("/s", "t", connector.JSONType).Record(fmt.Sprint(i+1), "", []byte(text)))
	}
	return b
}

const event = `{"specversion":"1.0","id":"1","source":"/s","type":"t","data":9007199254740993}`

func TestSource(t *testing.T) {
	env, log := scripted(t, `{"type":"ok","position":"start"}`, `{"type":"records"}`,
		`{"type":"records","position":"two","records":[`+event+`,{"id":"2"}]}`, `{"type":"records","end":true}`)
	s := openedSource(t, env, nil)

	b, err := s.Read(t.Context())
	require.NoError(t, err)
	require.Equal(t, connector.Batch{Position: []byte("start")}, b)

	b, err = s.Read(t.Context())
	require.NoError(t, err)
	require.Equal(t, "two", string(b.Position))
	require.Equal(t, "9007199254740993", string(b.Records[0].Data))
	require.ErrorContains(t, b.Records[1].Err, "not a CloudEvent")
	require.Equal(t, `{"id":"2"}`, string(b.Records[1].Data))

	s.Committed(b.Position)
	_, err = s.Read(t.Context())
	require.Equal(t, io.EOF, err)

	require.NoError(t, s.Close())
	assert.Contains(t, unescaped(log), `"role":"source","pipeline":"orders","task":0,"token":42,"mode":"copy_and_follow"`)
	assert.Contains(t, unescaped(log), `{"type":"read","id":4,"committed":"two","limit":1000}`)
}

func TestSourceMustKeepItsPosition(t *testing.T) {
	env, _ := scripted(t, ok)
	_, err := Source.Open(t.Context(), env, nil)
	require.ErrorContains(t, err, "a position has 0 bytes")

	for response, want := range map[string]string{
		`"records":[{}]`:                "a position has 0 bytes",
		`"records":[{}],"position":"a"`: "the previous position",
		`"position":"b","records":[` + strings.Repeat("0,", 1000) + `0]`: "the limit is 1000",
	} {
		env, _ := scripted(t, ok, `{"type":"records",`+response+`}`)
		_, err := openedSource(t, env, []byte("a")).Read(t.Context())
		assert.ErrorContains(t, err, want)
	}
}

func TestSink(t *testing.T) {
	env, log := scripted(t, ok, `{"type":"error","message":"busy"}`, `{"type":"error","message":"too long","index":1}`, ok,
		`{"type":"error","message":"gone","permanent":true}`)
	s, batch := openedSink(t, env), batchOf("[1,\n 9007199254740993]", "2", "3")

	n, err := s.Write(t.Context(), batch)
	require.EqualError(t, err, "plug-in p: busy")
	require.False(t, connector.IsPermanent(err))
	require.Zero(t, n)

	require.Equal(t, 1, s.(*sink).limit, "a request after an error is half as large")
	s.(*sink).limit = 3

	var rejected connector.Rejected
	n, err = s.Write(t.Context(), batch)
	require.ErrorAs(t, err, &rejected)
	require.Equal(t, []int{1, 1}, []int{n, rejected[0].Index})

	n, err = s.Write(t.Context(), batch)
	require.NoError(t, err)
	require.Equal(t, 3, n)

	_, err = s.Write(t.Context(), batch)
	require.True(t, connector.IsPermanent(err))

	require.NoError(t, s.Close())
	require.Contains(t, unescaped(log), `"records":[{"data":[1,9007199254740993],`)
}

func TestRequestsFitTheSpeedOfASink(t *testing.T) {
	for _, c := range []struct {
		fixed, each time.Duration
		want        int
	}{
		{time.Millisecond, time.Microsecond, 1000},
		{0, 50 * time.Millisecond, 22},
		{3 * time.Second, time.Millisecond, 1000},
	} {
		s := sink{limit: 1}
		for range 10 {
			s.resize(s.limit, c.fixed+time.Duration(s.limit)*c.each)
		}
		require.Equal(t, c.want, s.limit, c)
	}
}

func TestSourceSaysWhatItWaitsForAndWhatItHasLost(t *testing.T) {
	env, _ := scripted(t, ok, `{"type":"records","position":"2","waiting":"for a lock"}`,
		`{"type":"error","message":"trimmed","needs_reset":true}`)
	s := openedSource(t, env, []byte("1"))
	_, err := s.Read(t.Context())
	require.NoError(t, err)
	require.Equal(t, "plug-in p: for a lock", s.Progress().Waiting)

	_, err = s.Read(t.Context())
	require.ErrorContains(t, err, "nekoq pipeline reset")
}

func TestFaultsFailEveryLaterCall(t *testing.T) {
	for action, want := range map[string]string{
		"exit wrong password hunter2": `(?s)ended unexpectedly \(exit status 3\).*wrong password \(hidden\)$`,
		"debugging hunter2":           `"debugging \(hidden\)" is not a response`,
		"flood":                       "longer than the limit",
		`{"type":"ok","id":1}`:        "must repeat the request's id",
		`{"type":"results"}`:          "want ok or error",
		`{"type":"error","index":1}`:  "want 0 to 0",
	} {
		env, log := scripted(t, ok, action)
		s := openedSink(t, env)
		for range 2 {
			n, err := s.Write(t.Context(), batchOf("1"))
			assert.Regexp(t, want, err)
			assert.Zero(t, n)
		}
		assert.NotContains(t, log.String(), "hunter2")
	}
}

func shorten(t *testing.T, timeout *time.Duration) {
	previous := *timeout
	*timeout = 50 * time.Millisecond
	t.Cleanup(func() { *timeout = previous })
}

func TestStuckPluginIsKilled(t *testing.T) {
	env, _ := scripted(t, ok, "hang")
	timedOut, cancelled := openedSink(t, env), openedSink(t, env)
	shorten(t, &exitTimeout)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := cancelled.Write(ctx, batchOf("1"))
	require.ErrorIs(t, err, context.Canceled)

	shorten(t, &responseTimeout)
	_, err = timedOut.Write(t.Context(), batchOf("1"))
	require.ErrorContains(t, err, "no response within")
}

func TestCloseEndsTheProcessGroup(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	require.NoError(t, err)
	defer pipe.Close()

	env, _ := scripted(t, "spawn "+path)
	require.NoError(t, openedSink(t, env).Close())
	wait.For(t, "the child to close the pipe", func() bool {
		_, err := pipe.Read(make([]byte, 1))
		return err == io.EOF
	})
}

func TestEnvironmentHasNoCredentials(t *testing.T) {
	t.Setenv("NEKOQ_TOKEN", "confidential")
	t.Setenv("PGPASSWORD", "confidential")
	env, log := scripted(t, "environment")
	require.NoError(t, openedSink(t, env).Close())
	require.Contains(t, log.String(), "PATH=")
	require.NotContains(t, log.String(), "confidential")
}

func TestCheck(t *testing.T) {
	env, log := scripted(t, ok)
	require.Empty(t, Source.Check(t.Context(), env))
	require.Contains(t, unescaped(log), `{"type":"check"`)

	env, _ = scripted(t, `{"type":"error","message":"no such stream"}`)
	require.Equal(t, []api.Problem{{Field: "sink.plugin", Message: "plug-in p: no such stream"}}, Sink.Check(t.Context(), env))

	env.Plugins["p"] = t.TempDir()
	require.Contains(t, Sink.Check(t.Context(), env)[0].Message, "must be an executable file")
	env.Plugins = nil
	require.Contains(t, Sink.Check(t.Context(), env)[0].Message, "--plugin p=PATH")
}

func TestStep(t *testing.T) {
	process := func(results string, in []connector.Record) ([]steps.Result, error) {
		env, _ := scripted(t, ok, `{"type":"results","results":[`+results+`]}`)
		s, err := OpenStep(t.Context(), env, env.Task.Spec.Sink.Plugin)
		require.NoError(t, err)
		defer s.Close()
		return s.Process(t.Context(), in)
	}
	in := batchOf("1", "2", "3", "4").Records
	in[0].Key, in[0].Topic, in[0].Headers = "key", "routed", append(in[0].Headers, mqapi.Header{Name: "traceparent", Value: "trace"})

	results, err := process(`{"records":[`+event+`]},{"records":[]},{"error":"odd"},{"records":[1]}`, in)
	require.NoError(t, err)
	r := results[0].Records[0]
	assert.Equal(t, []string{"9007199254740993", "key", "routed", "trace"}, []string{string(r.Data), r.Key, r.Topic, r.Headers.Get("traceparent")})
	assert.Zero(t, results[1])
	assert.EqualError(t, results[2].Err, "plug-in p: odd")
	assert.ErrorContains(t, results[3].Err, "not a CloudEvent")

	_, err = process(`{"records":[]}`, in)
	assert.ErrorContains(t, err, "1 results for 4 records")
	_, err = process(`{}`, in[:1])
	assert.ErrorContains(t, err, `either "records" or "error"`)
}

func TestResponseOfAStepWaitsForTheQuota(t *testing.T) {
	const response = `{"type":"results","results":[{"records":[` + event + `]}]}`
	env, _ := scripted(t, ok, response+strings.Repeat(" ", 200<<10), response)
	s, err := OpenStep(t.Context(), env, env.Task.Spec.Sink.Plugin)
	require.NoError(t, err)
	defer s.Close()

	pool := quota.NewPool(1 << 20)
	other, err := pool.Run(t.Context(), "other", 0, func(ctx context.Context) error { return quota.FromContext(ctx).Keep(1 << 20) }, nil)
	require.NoError(t, err)

	var outcomes []error
	_, err = pool.Run(t.Context(), "orders", 0, func(ctx context.Context) error {
		_, err := s.Process(ctx, batchOf("1").Records)
		outcomes = append(outcomes, err)
		return err
	}, other.Release)
	require.NoError(t, err)
	require.Equal(t, []error{quota.ErrFull, nil}, outcomes)
}
