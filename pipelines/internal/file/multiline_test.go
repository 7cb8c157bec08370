package file

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/virtual"
)

func TestMultilineAtEveryPosition(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = " orphan;\nA\r\n b\r\n c;\r\nD;\nE\n 1\n 2\n 3\n 4;\nF\n g;\n"
		for _, m := range []api.Multiline{{Start: `^\S`}, {Continuation: `^\s`}, {End: `;$`}} {
			f := newFixture(t, "a.log", "")
			m.MaxLines, f.spec().Multiline = 3, &m

			var got []connector.Record
			for i := range len(text) {
				f.stop()
				f.append("a.log", text[i:i+1])
				got = append(got, f.run(0)...)
			}
			got = f.compare(append(got, f.run(time.Minute)...),
				[]string{" orphan;", "A\r\n b\r\n c;", "D;", "!line 6: these lines are part of a record", "!line 9", "F\n g;"})
			require.Equal(t, "E\n 1\n 2| 3\n 4;", string(got[3].Data)+"|"+string(got[4].Data))
		}
	})
}

func TestMultilineTimeout(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "a.log", "")
		f.spec().Multiline = &api.Multiline{Start: `^\S`}
		for _, line := range []string{"A\n", " b\n"} {
			f.append("a.log", line)
			require.Empty(t, f.run(defaultMultilineTimeout-time.Second))
		}
		require.Contains(t, f.source.Progress().Waiting, "a.log: 5 bytes wait, because line 1 starts a multi-line record")
		f.compare(f.run(2*time.Second), []string{"A\n b"})

		f.append("a.log", "C\n hal")
		f.expectOnly()
		f.append("a.log", "f\nD")
		f.expectOnly("C\n half")
	})
}

func TestMultilineJSONAndSize(t *testing.T) {
	f := newFixture(t, "*", api.ModeCopy)
	f.spec().Multiline = &api.Multiline{Start: `^[{A]`}
	half := " " + strings.Repeat("x", api.MaxRecordBytes/2)
	f.append("a.json", "{\n \"a\": 1\n}\n\n{\n")
	f.append("b.log", "A\n"+half+"\n"+half+"\nA\n"+half+half+"\n rest\nA\n end")
	f.expect("{\n \"a\": 1\n}", "!a.json, line 5", "!line 1: these", "!line 3: these", "!line 4: these", "!line 5: the record is longer",
		"!line 6: these", "A\n end")
}
