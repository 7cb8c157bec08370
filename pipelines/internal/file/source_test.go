package file

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/virtual"
)

func TestCopy(t *testing.T) {
	f := newFixture(t, "in/*/*", api.ModeCopy)
	f.env.BatchRecords = 2
	f.append("in/a/1.log", "one\r\n\ntwo\rlast")
	f.append("in/a/.hidden", "no\n")
	f.append("in/b/2.jsonl.1", "\uFEFF{\"id\":9007199254740993}\n\n {bad\n\"\xff\"\n"+strings.Repeat("[", 20000)+"\n 1.10 ")
	f.append("in/b/below/3.log", "no\n")

	want := []string{"one", "", "two", "last", `{"id":9007199254740993}`, "!in/b/2.jsonl.1, line 3: the line is not one JSON value", "!line 4: the text is not valid UTF-8", "!line 5", "1.10"}
	first := f.expect(want...)
	require.JSONEq(t, fmt.Sprintf(`{"specversion":"1.0","source":"/pipelines/p","type":"file.record","id":%q,"subject":"in/a/1.log",
		"datacontenttype":"text/plain; charset=utf-8","data":"one"}`, ids(first[0])[0]), string(first[0].JSON()))
	require.Equal(t, " {bad", string(first[5].Data))

	f.stop()
	f.expect()

	f.stop()
	f.position = nil
	require.Equal(t, ids(first...), ids(f.expect(want...)...))
}

func TestFilesThatBeginAlike(t *testing.T) {
	f := newFixture(t, "*.log", "")
	same := strings.Repeat("x", 5000)
	f.append("a.log", same+"\n")
	a := f.expect(same)

	f.stop()
	f.append("b.log", same+"\nb\n")
	require.NotEqual(t, ids(a...)[0], ids(f.expect(same, "b")...)[0])
}

func TestFollowStartsAfterTheLastCompleteRecord(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*", api.ModeFollow)
		f.append("a.csv", "k,v\n1,old\n2,\"half\n")
		require.NoError(t, f.open())
		start, err := f.source.Read(t.Context())
		require.NoError(t, err)
		require.Empty(t, start.Records)

		f.stop()
		f.position = start.Position
		f.append("a.csv", "written\"\r")
		f.expect(`{"k":"2","v":"half\nwritten"}`)

		f.append("a.csv", "\n3\n4,not yet")
		f.expect("!a.csv, line 5: the row has 1 fields")
		f.append("b.log", "new file\n")
		f.expect("new file")
		f.append("a.csv", " complete\n")
		f.expect(`{"k":"4","v":"not yet complete"}`)
	})
}

func TestRotation(t *testing.T) {
	for _, pattern := range []string{"app.log", "app.log*"} {
		for _, restart := range []bool{false, true} {
			virtual.Run(t, fmt.Sprint(pattern, " restart=", restart), func(t *testing.T) {
				f := newFixture(t, pattern, "")
				pause := func() {
					if restart {
						f.stop()
					}
				}
				f.append("app.log", "same\n")
				first := f.expectOnly("same")

				pause()
				require.NoError(t, f.env.Dir.Rename("app.log", "app.log.1"))
				f.append("app.log.1", "late\n")
				f.append("app.log", "same\nsecond\n")
				second := f.expectOnly("late", "same", "second")

				// The file is longer than before when the source looks again.
				pause()
				require.NoError(t, os.Truncate(f.path("app.log"), 0))
				f.append("app.log", "same\nthe third file\n")
				third := f.expectOnly("same", "the third file")

				pause()
				require.NoError(t, os.Truncate(f.path("app.log"), 0))
				f.append("app.log", "4\n")
				f.expect("4")

				distinct := map[string]bool{}
				for _, id := range ids(first[0], second[1], third[0]) {
					distinct[id] = true
				}
				require.Len(t, distinct, 3)
			})
		}
	}
}

func TestRemovedFileIsFinishedAndClosed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*.log", "")
		f.append("a.log", "one\nno line end")
		f.expect("one")

		require.NoError(t, f.env.Dir.Remove("a.log"))
		f.expect("no line end")
		f.append("b.log", "two\n")
		f.expectOnly("two")
		f.source.reading.Lock()
		defer f.source.reading.Unlock()
		require.Len(t, f.source.files, 1)
	})
}

func TestPositionMovesToACopyOfTheFiles(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, other := newFixture(t, "*.csv", ""), newFixture(t, "*.csv", "")
		f.append("a.csv", "k;v\n1;a\n")
		f.expect(`{"k":"1","v":"a"}`)

		f.append("a.csv", "2;b\n")
		other.append("a.csv", "k;v\n1;a\n2;b\n")
		other.position = f.position
		require.Equal(t, ids(f.expect(`{"k":"2","v":"b"}`)...), ids(other.expect(`{"k":"2","v":"b"}`)...))

		other.position = []byte("{}")
		require.True(t, connector.IsPermanent(other.open()))
	})
}

func TestEveryPositionResumes(t *testing.T) {
	f := newFixture(t, "a.csv", "")
	var want []string
	for i := range 5000 {
		f.append("a.csv", map[bool]string{true: "k,v\r\n"}[i == 0]+fmt.Sprintf("%d,\"%0300d\r\n\"\r\n", i, i))
		want = append(want, fmt.Sprintf(`{"k":"%d","v":"%0300d\r\n"}`, i, i))
	}
	f.append("a.csv", "short\r\n")

	var records []connector.Record
	for len(records) <= len(want) {
		f.stop()
		batch, err := f.read(1)
		require.NoError(t, err)
		records = append(records, batch...)
	}
	for i := range want {
		require.Equal(t, want[i], string(records[i].Data))
	}
	require.ErrorContains(t, records[len(want)].Err, "line 10002:")
}

func TestSlowWriterGivesTheSameRecords(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for name, text := range map[string]string{
			"a.csv":   "\uFEFFsep=§\r\n\"k\r\n\"§v\r\n\"ä\"\"\r\n\"§\"\"\r\n\r\n\"x\"y§1\r\n2§3\r4\n",
			"b.csv":   "\"a,b\";c\n1;2\n",
			"a.jsonl": "\uFEFF12\r\n\r\n\"ä\"\r{\n[]\n",
			"a.log":   "\uFEFF\r\n\nä\r\rb\r\n",
		} {
			f := newFixture(t, name, "")
			f.env.BatchRecords = 1
			var got []connector.Record
			for i := range len(text) {
				f.append(name, text[i:i+1])
				require.NoError(t, f.open())
				got = append(got, f.run(0)...)
			}

			f.stop()
			f.env.Task.Position, f.position, f.env.Task.Spec.Mode, f.env.BatchRecords = f.position, nil, api.ModeCopy, 0
			want, err := f.read(1)
			require.NoError(t, err)
			require.NotEmpty(t, want)
			require.Equal(t, want, got, name)
		}
	})
}

func TestLongLines(t *testing.T) {
	f := newFixture(t, "*", api.ModeCopy)
	longest := strings.Repeat("x", api.MaxRecordBytes)
	f.append("a.log", longest+"\n"+longest+longest+"xx\nafter\n\xff\n"+longest+"x")
	f.append("b.csv", "k\n\"open\n1\n"+longest+"\n2\n")

	records := f.expect(longest, "!a.log, line 2: the record is longer than the limit of 8 MiB", "after", "!a.log, line 4", "!a.log, line 5",
		"!b.csv, line 2: within the limit of 8 MiB, a quoted field is not closed", `{"k":"1"}`, "!b.csv, line 4: the record is longer", `{"k":"2"}`)
	require.Len(t, records[1].Data, excerptBytes)
}

func TestOnlyRegularFilesInsideTheDirectory(t *testing.T) {
	outside := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(outside, "secret"), []byte("x\n"), 0o600))

	for pattern, want := range map[string]string{
		"../x": "relative path", outside + "/secret": "relative path", "link": "escapes", "dirlink/*": "escapes", "fifo": "not a regular file",
		"fifo/*": "no file", "absent": "no file", "**/a": "one directory level", "[": "a pattern",
	} {
		f := newFixture(t, pattern, api.ModeCopy)
		require.NoError(t, os.Symlink(filepath.Join(outside, "secret"), f.path("link")))
		require.NoError(t, os.Symlink(outside, f.path("dirlink")))
		require.NoError(t, syscall.Mkfifo(f.path("fifo"), 0o600))

		require.ErrorContains(t, f.open(), want, pattern)
		require.Contains(t, Source.Check(t.Context(), f.env)[0].Message, want, pattern)
	}

	f := newFixture(t, "a", "")
	problems := Source.Check(t.Context(), f.env)
	require.Len(t, problems, 1)
	require.Equal(t, "no file matches a", problems[0].Message)
	require.Contains(t, problems[0].Fix, "waits for the first file")
	f.append("a", "")
	require.Empty(t, Source.Check(t.Context(), f.env))
	f.env.Dir = nil
	require.ErrorContains(t, f.open(), "--dir")
}

func TestLimitOfFiles(t *testing.T) {
	f := newFixture(t, "*", api.ModeCopy)
	for i := range maxFiles {
		f.append(fmt.Sprint(i), "")
	}
	f.expect()

	f.append("one more", "")
	f.stop()
	_, err := f.read(1)
	require.ErrorContains(t, err, "so 1 are not read")
	f.position = nil
	require.ErrorContains(t, f.open(), "more than 1000 files")
}

func BenchmarkReadJSONL(b *testing.B) {
	const line = `{"id":123456,"customer":"Ada Lovelace","email":"ada@example.com","amount":129.95,"currency":"EUR","paid":true,` +
		`"created":"2026-01-02T03:04:05Z","items":[{"sku":"A-100","count":2},{"sku":"B-200","count":1}],"note":"leave it with the neighbour"}` + "\n"
	const lines = 100000

	f := newFixture(b, "a.jsonl", api.ModeCopy)
	f.append("a.jsonl", strings.Repeat(line, lines))
	for b.Loop() {
		require.NoError(b, f.open())
		for {
			if _, err := f.source.Read(b.Context()); err != nil {
				require.ErrorIs(b, err, io.EOF)
				break
			}
		}
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*lines), "ns/record")
}
