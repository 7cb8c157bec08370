package file

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/wait"
)

// fixture is a runtime's directory, with a source that can be restarted.
type fixture struct {
	testing.TB
	env      connector.Env
	source   *source
	position []byte
	clock    time.Time

	mu       sync.Mutex
	warnings string
}

func newFixture(t testing.TB, pattern, mode string) *fixture {
	dir, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)

	spec := api.Spec{
		Mode: mode, Source: api.Source{File: &api.FileSource{Path: pattern}},
		Sink: api.Sink{File: &api.FileSink{Path: "out/events.jsonl"}}, Accept: []string{api.AcceptLostFiles},
	}
	task := api.Task{Pipeline: "p", Token: 1, Spec: spec}
	f := &fixture{TB: t, env: connector.Env{Task: task, Dir: dir, Logger: slog.New(slog.DiscardHandler)}}
	f.env.OnWarning = func(err error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.warnings += err.Error() + "\n"
	}
	t.Cleanup(func() { f.stop(); dir.Close() })
	return f
}

func (f *fixture) path(name string) string { return filepath.Join(f.env.Dir.Name(), name) }

func (f *fixture) append(name, text string) {
	require.NoError(f, f.env.Dir.MkdirAll(filepath.Dir(name), 0o700))
	file, err := f.env.Dir.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	require.NoError(f, err)
	defer file.Close()
	_, err = file.WriteString(text)
	require.NoError(f, err)
	f.touch(name)
}

// touch dates a file by the clock of the test, which may be virtual, and later than all files before.
func (f *fixture) touch(name string) {
	if f.clock = f.clock.Add(time.Microsecond); time.Now().After(f.clock) {
		f.clock = time.Now().Add(time.Microsecond)
	}
	require.NoError(f, f.env.Dir.Chtimes(name, f.clock, f.clock))
}

func (f *fixture) spec() *api.FileSource { return f.env.Task.Spec.Source.File }

func (f *fixture) text(name string) string {
	text, err := f.env.Dir.ReadFile(name)
	require.NoError(f, err)
	return string(text)
}

func (f *fixture) exists(name string) bool {
	_, err := f.env.Dir.Lstat(name)
	return err == nil
}

func (f *fixture) rename(from, to string) { require.NoError(f, f.env.Dir.Rename(from, to)) }

// remove keeps the inode in use. In virtual time, the next file could otherwise get it with the same creation time.
func (f *fixture) remove(name string) {
	file, err := f.env.Dir.Open(name)
	require.NoError(f, err)
	f.Cleanup(func() { file.Close() })
	require.NoError(f, f.env.Dir.Remove(name))
}

func (f *fixture) rewrite(name, text string) {
	require.NoError(f, os.Truncate(f.path(name), 0))
	f.append(name, text)
}

// compress does what gzip does.
func (f *fixture) compress(name string) {
	f.append(name+".gz", gzipped(f.text(name)))
	f.copyTime(name, name+".gz")
	f.remove(name)
}

func (f *fixture) copyTime(from, to string) {
	info, err := f.env.Dir.Stat(from)
	require.NoError(f, err)
	require.NoError(f, f.env.Dir.Chtimes(to, info.ModTime(), info.ModTime()))
}

func gzipped(text string) string {
	var out strings.Builder
	w, _ := gzip.NewWriterLevel(&out, gzip.StatelessCompression)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.String()
}

// warned returns the warnings since the last call.
func (f *fixture) warned() (text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	text, f.warnings = f.warnings, ""
	return text
}

// run commits all batches for a virtual time, and returns their records.
func (f *fixture) run(d time.Duration) (records []connector.Record) {
	if f.source == nil {
		require.NoError(f, f.open())
	}
	// Ending between two scans lets the test change files in one step.
	ctx, cancel := context.WithTimeout(f.Context(), d+time.Millisecond)
	defer cancel()

	for {
		b, err := f.source.Read(ctx)
		if err != nil {
			require.ErrorIs(f, err, context.DeadlineExceeded)
			return records
		}
		records, f.position = append(records, b.Records...), b.Position
		f.source.Committed(b.Position)
	}
}

// uncommitted returns the next batch with records, and commits those before it.
func (f *fixture) uncommitted() connector.Batch {
	for {
		b, err := f.source.Read(wait.Context(f))
		require.NoError(f, err)
		if len(b.Records) > 0 {
			return b
		}
		f.position = b.Position
		f.source.Committed(b.Position)
	}
}

// expectOnly is expect for all that arrives until every timeout has passed.
func (f *fixture) expectOnly(want ...string) []connector.Record {
	f.Helper()
	return f.compare(f.run(3*rotationGrace), want)
}

func (f *fixture) stop() {
	if f.source != nil {
		f.source.Close()
		f.source = nil
	}
}

func (f *fixture) open() error {
	f.stop()
	s, err := Source.Open(f.Context(), f.env, f.position)
	if err == nil {
		f.source = s.(*source)
	}
	return err
}

// read returns at least n records, or all of a copy.
func (f *fixture) read(n int) (records []connector.Record, err error) {
	if f.source == nil {
		if err := f.open(); err != nil {
			return nil, err
		}
	}

	ctx := wait.Context(f)
	for len(records) < n || !f.env.Task.Spec.Follows() {
		b, err := f.source.Read(ctx)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return records, err
		}
		require.LessOrEqual(f, len(b.Records), f.env.MaxRecords())
		require.LessOrEqual(f, len(b.Position), api.MaxPositionBytes)
		records, f.position = append(records, b.Records...), b.Position
		f.source.Committed(b.Position)
	}
	return records, nil
}

// expect reads records with this data. A text that starts with ! is part of a bad record's error.
func (f *fixture) expect(want ...string) []connector.Record {
	f.Helper()
	records, err := f.read(len(want))
	require.NoError(f, err)
	return f.compare(records, want)
}

func (f *fixture) compare(records []connector.Record, want []string) []connector.Record {
	f.Helper()
	var got []string
	for i, r := range records {
		switch {
		case r.Err == nil:
			got = append(got, string(r.Data))
		case i < len(want) && want[i] != "" && strings.Contains(r.Err.Error(), want[i][1:]):
			got = append(got, "!"+want[i][1:])
		default:
			got = append(got, "!"+r.Err.Error())
		}
	}
	require.Equal(f, want, got)
	return records
}

func ids(records ...connector.Record) (out []string) {
	for _, r := range records {
		out = append(out, r.Attribute("id"))
	}
	return out
}
