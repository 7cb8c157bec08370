package file

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/virtual"
)

// forEachOutage runs a test in which files change while the sink is blocked, or the source is closed.
func forEachOutage(t *testing.T, test func(f *fixture, pause func())) {
	for _, pattern := range []string{"app.log", "app.log*"} {
		virtual.Run(t, pattern+" blocked", func(t *testing.T) {
			test(newFixture(t, pattern, ""), func() { time.Sleep(time.Second) })
		})
		virtual.Run(t, pattern+" down", func(t *testing.T) {
			f := newFixture(t, pattern, "")
			test(f, f.stop)
		})
	}
}

func TestRotationsDuringAnOutage(t *testing.T) {
	forEachOutage(t, func(f *fixture, pause func()) {
		f.append("app.log", "0\n")
		f.expectOnly("0")

		for i := 1; i <= 3; i++ {
			pause()
			f.append("app.log", fmt.Sprintln(i))
			pause()
			f.rename("app.log", fmt.Sprint("app.log-2026010", i))
		}
		f.compress("app.log-20260101")
		f.compress("app.log-20260102")
		f.append("app.log", "4\n")
		f.expectOnly("1", "2", "3", "4")
		require.Empty(f, f.warned())
	})
}

func TestCopytruncateOfALogWithABanner(t *testing.T) {
	forEachOutage(t, func(f *fixture, pause func()) {
		f.append("app.log", "banner\n")
		first := f.expectOnly("banner")

		pause()
		f.append("app.log", "one\n")
		f.append("app.log.1", f.text("app.log"))
		f.rewrite("app.log", "banner\ntwo\n")
		require.NotEqual(f, ids(first...)[0], ids(f.expectOnly("one", "banner", "two")...)[1])

		// The next copy overwrites the first.
		pause()
		f.append("app.log", "three\n")
		f.rewrite("app.log.1", f.text("app.log"))
		f.rewrite("app.log", "four\n")
		f.expectOnly("three", "four")
	})
}

func TestCopytruncateUnderAWriterThatKeepsItsOffset(t *testing.T) {
	forEachOutage(t, func(f *fixture, pause func()) {
		f.append("app.log", "one\n")
		f.expectOnly("one")

		for _, hole := range []int{4, api.MaxRecordBytes + 1} {
			pause()
			f.append(fmt.Sprint("app.log.", hole), f.text("app.log"))
			f.rewrite("app.log", string(make([]byte, hole))+"two\n\x00three\n")
			f.expectOnly("two", "\x00three")
		}
		require.Empty(f, f.warned())
	})
}

func TestCopyThatLacksTheLastLines(t *testing.T) {
	forEachOutage(t, func(f *fixture, pause func()) {
		f.append("app.log", "one\n")
		f.expectOnly("one")
		f.append("app.log.1", "one\n")
		f.append("app.log", "two\nhalf")
		f.compare(f.run(time.Second), []string{"two"})

		pause()
		f.rewrite("app.log", "three\n")
		f.expectOnly("three")
		require.Contains(f, f.warned(), "4 bytes unread that its copy app.log.1 lacks")
	})
}

func TestNewFileWithEqualContent(t *testing.T) {
	forEachOutage(t, func(f *fixture, pause func()) {
		f.append("app.log", "same\n")
		first := f.expectOnly("same")

		pause()
		f.remove("app.log")
		f.append("app.log", "same\n")
		require.NotEqual(f, ids(first...), ids(f.expectOnly("same")...))
	})
}

func TestFileRewrittenInItsMiddle(t *testing.T) {
	forEachOutage(t, func(f *fixture, pause func()) {
		margin := strings.Repeat("x", 2*windowBytes)
		f.append("app.log", margin+"\n1\n"+margin+"\n")
		f.expectOnly(margin, "1", margin)
		f.touch("app.log")
		f.expectOnly()

		pause()
		f.rewrite("app.log", margin+"\n2\n"+margin+"\n")
		f.expectOnly(margin, "2", margin)
	})
}

func TestBlockedSourceKeepsRemovedFiles(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*.log", "")
		f.expectOnly()
		f.append("a.log", "short-lived\n")
		time.Sleep(time.Second)
		f.remove("a.log")
		time.Sleep(time.Minute)

		require.EqualValues(t, 12, f.source.Progress().UnreadBytes)
		f.expectOnly("short-lived")
		require.Zero(t, f.source.Progress())
	})
}

func TestForeignFilesAreNotRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "app.log", "")
		f.append("app.log.1", "rotated before the pipeline\n")
		f.append("app.log", "one\n")
		f.expectOnly("one")
		f.append("app.log.7", "no rotation has made this\n")
		f.expectOnly()

		f.stop()
		f.append("app.log.2.gz", gzipped(f.text("app.log.1")))
		f.remove("app.log.1")
		f.rename("app.log", "app.log.1")
		f.append("app-2.log", "another log\n")
		f.append("app.log", "two\n")
		f.expectOnly("two")
	})
}

func TestNumberedFilesWithEqualContent(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*", "")
		for _, name := range []string{"part-1", "part-2", "sales.txt", "sales-2.txt"} {
			f.append(name, "same\n")
			f.expectOnly("same")
			f.remove(name)
		}
	})
}

func TestStartDuringACompression(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "app.log*", "")
		f.append("app.log", "one\n")
		f.expectOnly("one")

		f.stop()
		f.append("app.log.1", "one\ntwo\n")
		f.rewrite("app.log", "")
		f.append("app.log.1.gz", gzipped("one\ntwo\n"))
		f.expectOnly("two")
		require.Contains(t, f.source.Progress().Waiting, "app.log.1.gz: it seems to be a copy of app.log.1")
		f.remove("app.log.1")
		f.expectOnly()
		require.Zero(t, f.source.Progress())
	})
}

func TestRotationsThatCannotBeFollowedAreReported(t *testing.T) {
	for to, warning := range map[string]string{"previous": "app.log was renamed to previous", "old/app.log": "first 2 lines is lost"} {
		virtual.Run(t, to, func(t *testing.T) {
			f := newFixture(t, "app.log", "")
			require.NoError(t, f.env.Dir.Mkdir("old", 0o700))
			f.append("app.log", "one\ntwo\n")
			f.expectOnly("one", "two")

			f.stop()
			f.rename("app.log", to)
			f.append("app.log", "three\n")
			f.expectOnly("three")
			require.Contains(t, f.warned(), warning)
		})
	}
}

func TestLogThatMovedToAnotherDirectoryStopsTheSource(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*.log", "")
		f.env.Task.Spec.Accept = nil
		f.append("done.log", "old\n")
		f.expectOnly("old")
		f.append("app.log", "one\n")
		f.expectOnly("one")

		f.stop()
		f.remove("done.log") // by a cleanup, which is no reason to stop
		f.append("app.log", "two\n")
		f.append("old/app.log.1", "three\n")
		f.rename("app.log", "old/app.log.2")
		f.append("app.log", "four\n")
		err := f.open()
		require.ErrorContains(t, err, "accept: [lost_files]")
		require.True(t, connector.IsPermanent(err))

		f.rename("old/app.log.1", "app.log.1")
		f.rename("old/app.log.2", "app.log.2")
		f.expectOnly("two", "three", "four")
	})
}

func TestDateBeforeTheExtension(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "app.log", "")
		f.append("app.log", "one\n")
		f.expectOnly("one")

		f.stop()
		f.rename("app.log", "app-2026-01-01T10-00-00.000.log")
		f.compress("app-2026-01-01T10-00-00.000.log")
		f.append("app-2026-01-02T10-00-00.000.log", "two\n")
		f.append("app-2.log", "another log\n")
		f.append("app.log", "three\n")
		f.expectOnly("two", "three")
	})
}

func TestReusedInode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for _, birth := range []uint32{0, 2} { // unknown, and that of no file
			for _, text := range []string{"", "header\n"} {
				f := newFixture(t, "app.log", "")
				f.append("app.log", text)
				f.run(time.Second)
				f.stop()

				p, err := decodePosition(f.position)
				require.NoError(t, err)
				p.marks[0].Birth = birth
				f.position = p.encode()
				if text == "" {
					f.env.Task.Spec.Accept = nil
				}
				f.rename("app.log", "audit.txt")
				f.append("audit.txt", "foreign\n")
				f.expectOnly()
			}
		}
	})
}

func TestLossIsReportedAgainAfterTheOutage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const loss = "a.log was removed, replaced or truncated with 4 bytes unread"
		f := newFixture(t, "*.log", "")
		f.append("a.log", "one\nhalf")
		f.expectOnly("one")
		f.stop()
		f.remove("a.log")
		f.expectOnly()
		require.Contains(t, f.warned(), loss)

		f.stop()
		f.append("b.log", "two\n")
		f.expectOnly("two")
		require.Contains(t, f.warned(), loss)
		f.append("b.log", "three\n")
		f.expectOnly("three")
		require.Empty(t, f.warned())
	})
}

func TestCorrectedFileContinues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "a.jsonl", "")
		f.append("a.jsonl", "1\n")
		f.expectOnly("1")
		f.append("a.jsonl", "bad\n")
		require.Error(t, f.uncommitted().Records[0].Err)

		f.stop()
		f.remove("a.jsonl") // as an editor saves
		f.append("a.jsonl", "1\n2\n")
		f.expectOnly("2")
	})
}

func TestStatusNamesWhatIsHeldBack(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*", "")
		f.append("a.csv", "k\r\n1\r\n22")
		f.append("b.csv", "k\n\"open\n3\n")
		f.append("c.csv", "k,k\n")
		require.NoError(t, syscall.Mkfifo(f.path("d"), 0o600))
		f.append("e.log", "good\n")
		f.expectOnly(`{"k":"1"}`, "good")

		p := f.source.Progress()
		require.EqualValues(t, 2+8+4, p.UnreadBytes)
		for _, reason := range []string{
			"a.csv: 2 bytes wait, because line 3 has no line end", "b.csv: 8 bytes wait, because line 2 has a quote that is not closed",
			"c.csv: in the header", "d: it is not a regular file",
		} {
			require.Contains(t, p.Waiting, reason)
		}

		f.append("a.csv", "\n")
		f.remove("b.csv") // as an editor saves
		f.append("b.csv", "k\n\"open\n3\n\"\n")
		f.rewrite("c.csv", "k\n4\n")
		require.NoError(t, f.env.Dir.Remove("d"))
		f.expectOnly(`{"k":"22"}`, `{"k":"open\n3\n"}`, `{"k":"4"}`)
		require.Zero(t, f.source.Progress())
	})
}

func TestCopyReadsTheOtherFilesBeforeItFails(t *testing.T) {
	f := newFixture(t, "*", api.ModeCopy)
	f.append("a.csv", "k,k\n")
	f.append("b.log", "good\n")
	records, err := f.read(1)
	require.ErrorContains(t, err, "a.csv: in the header")
	f.compare(records, []string{"good"})
}

func TestUnreachableFileKeepsItsMark(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "in/*", "")
		f.append("in/a.log", "one\n")
		f.expectOnly("one")

		f.rename("in", "aside")
		require.NoError(t, os.Symlink("in", f.path("in"))) // a loop fails even for root
		for range 2 {
			f.expectOnly()
			require.Contains(t, f.source.Progress().Waiting, "in: ")
			f.stop()
		}

		require.NoError(t, f.env.Dir.Remove("in"))
		f.rename("aside", "in")
		f.append("in/a.log", "two\n")
		f.expectOnly("two")
	})
}

func TestRotationBehindAnAbsoluteLink(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "linked/*.log", "")
		f.append("pods/0.log", "one\n")
		require.NoError(t, f.env.Dir.Mkdir("containers", 0o700))
		for link, target := range map[string]string{"linked": "containers", "containers/a.log": "pods/0.log", "containers/b.log": "gone"} {
			require.NoError(t, os.Symlink(f.path(target), f.path(link)))
		}
		f.expectOnly("one")
		require.Zero(t, f.source.Progress())

		f.stop()
		for i := 1; i <= 2; i++ {
			f.append("pods/0.log", fmt.Sprintln(i))
			f.rename("pods/0.log", fmt.Sprint("pods/0.log.20260101-12000", i))
		}
		f.append("pods/0.log", "3\n")
		for _, r := range f.expectOnly("1", "2", "3") {
			require.Equal(t, "linked/a.log", r.Attribute("subject"))
		}
	})
}

func TestExclude(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*/*", "")
		f.spec().Exclude = &[]string{"*.tmp", "old/*"}
		for _, name := range []string{"in/a.log", "in/b.tmp", "old/c.log"} {
			f.append(name, name+"\n")
		}
		f.expectOnly("in/a.log")

		f.stop()
		f.spec().Exclude = &[]string{"*.tmp", "a.*"}
		f.append("in/a.log", "excluded now\n")
		f.expectOnly("old/c.log")
		require.Empty(t, f.warned())
	})
}
