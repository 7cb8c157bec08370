package file

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/virtual"
)

const output = "out/events.jsonl"

func event(id, contentType, data string) connector.Record {
	return connector.NewKind("/s", "t", contentType).Record(id, "", []byte(data))
}

func (f *fixture) write(records ...connector.Record) error {
	s, err := Sink.Open(f.Context(), f.env)
	if err != nil {
		return err
	}
	defer s.Close()

	n, err := s.Write(f.Context(), connector.Batch{Records: records})
	if err == nil && n != len(records) {
		return fmt.Errorf("%d of %d records were written", n, len(records))
	}
	return err
}

func (f *fixture) written() string {
	text, err := f.env.Dir.ReadFile(output)
	require.NoError(f, err)
	return string(text)
}

func TestSinkWritesOneLineForEachEvent(t *testing.T) {
	f := newFixture(t, "", "")
	require.Empty(t, Sink.Check(t.Context(), f.env))
	require.NoDirExists(t, f.path("out"))

	require.NoError(t, f.write(event("1", connector.JSONType, "{\r\n\"n\": 9007199254740993}"), event("2", "image/png", "\xff\n")))
	require.Equal(t, `{"data":{"n":9007199254740993},"datacontenttype":"application/json","id":"1","source":"/s","specversion":"1.0","type":"t"}
{"data_base64":"/wo=","datacontenttype":"image/png","id":"2","source":"/s","specversion":"1.0","type":"t"}
`, f.written())
}

func TestSinkWritesData(t *testing.T) {
	f := newFixture(t, "", "")
	f.env.Task.Spec.Sink.File.Content = api.ContentData
	good := []connector.Record{event("1", connector.JSONType, "[1,\n2]"), event("2", textType, "1\n"), event("3", connector.JSONType, "")}

	var rejected connector.Rejected
	require.ErrorAs(t, f.write(good[0], event("4", "image/png", "\xff"), event("5", connector.JSONType, "{")), &rejected)
	require.Equal(t, []int{1, 2}, []int{rejected[0].Index, rejected[1].Index})

	require.NoError(t, f.write(good...))
	require.Equal(t, "[1,2]\n\"1\\n\"\nnull\n", f.written())

	_, err := Sink.Inspect(t.Context(), f.env)
	require.ErrorContains(t, err, "event ids")
}

func TestSinkRepairsATornLine(t *testing.T) {
	for before, after := range map[string]string{
		"{}\n{\"a\":\"b": "{}\n", `{"a":[1,`: "", "1\n12": "1\n", "{}\n{\x00\x00": "{}\n", "{}\n\"" + strings.Repeat("x", 100000): "{}\n",
		"{}\n{}": "{}\n{}\n", "some text": "some text\n", "{}\n": "{}\n",
	} {
		f := newFixture(t, "", "")
		f.append(output, before)
		require.NoError(t, f.write())
		require.Equal(t, after, f.written())
	}
}

func TestSinksDoNotInterleave(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "", "")
		f.env.Task.Spec.Sink.File.Content = api.ContentData

		var writers errgroup.Group
		for _, letter := range "abcd" {
			r := event("1", textType, strings.Repeat(string(letter), 1<<18))
			writers.Go(func() error { return f.write(r, r) })
		}
		require.NoError(t, writers.Wait())
		lines := strings.Fields(f.written())
		require.Len(t, lines, 8)
		for i := 0; i < len(lines); i += 2 {
			require.True(t, lines[i] == lines[i+1] && len(lines[i]) == 1<<18+2)
		}

		// The line of a writer that holds the lock is not taken for a torn one.
		holder, err := f.env.Dir.Open(output)
		require.NoError(t, err)
		defer holder.Close()
		require.NoError(t, lock(t.Context(), holder))
		f.append(output, `{"half`)

		ctx, cancel := context.WithTimeout(t.Context(), 20*lockInterval)
		defer cancel()
		_, err = Sink.Open(ctx, f.env)
		require.ErrorContains(t, err, "locking")
		require.True(t, strings.HasSuffix(f.written(), `{"half`))
	})
}

func TestSinkStaysInsideTheDirectory(t *testing.T) {
	outside := t.TempDir()
	for name, want := range map[string]string{"../x": "relative path", "link/x": "escapes", "fifo": "not a regular file", "fifo/x": "not a directory", ".": "not a regular file"} {
		f := newFixture(t, "", "")
		f.env.Task.Spec.Sink.File.Path = name
		require.NoError(t, os.Symlink(outside, f.path("link")))
		require.NoError(t, syscall.Mkfifo(f.path("fifo"), 0o600))

		require.Error(t, f.write(), name)
		require.Contains(t, Sink.Check(t.Context(), f.env)[0].Message, want, name)
	}
	require.NoFileExists(t, outside+"/x")
}

func TestInspect(t *testing.T) {
	f := newFixture(t, "", "")
	records := []connector.Record{event("same", connector.JSONType, "{\n}"), event("changed", textType, "a"), event("missing", textType, "a")}
	require.NoError(t, f.write(records[0], event("changed", textType, "b"), records[0]))
	f.append(output, "junk\n")

	in, err := Sink.Inspect(t.Context(), f.env)
	require.NoError(t, err)
	defer in.Close()
	expected, found := map[string]string{}, map[string]string{}
	require.NoError(t, in.Expect(t.Context(), records, func(key string, content []byte) { expected[key] = string(content) }))
	require.NoError(t, in.Scan(t.Context(), func(key string, content []byte) {
		require.NotContains(t, found, key)
		found[key] = string(content)
	}))

	require.Len(t, found, 3)
	require.Equal(t, expected["same"], found["same"])
	require.NotEqual(t, expected["changed"], found["changed"])
	require.Contains(t, found, "line 4")
}
