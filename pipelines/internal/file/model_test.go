package file

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/connector"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
)

// TestModel runs fixed seeds, or the one in NEKOQ_SEED.
func TestModel(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	if text := os.Getenv("NEKOQ_SEED"); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		require.NoError(t, err, "NEKOQ_SEED")
		runModel(t, seed)
		return
	}
	for seed := range uint64(16) {
		runModel(t, seed)
	}
	runModel(t, 3628438838) // a log is truncated while an older file with its banner is compressed
}

// TestModelSoak runs random seeds for the time in NEKOQ_SOAK, or until one fails.
func TestModelSoak(t *testing.T) {
	if os.Getenv("NEKOQ_SOAK") == "" {
		t.Skip("make soak runs it")
	}
	soak, err := time.ParseDuration(os.Getenv("NEKOQ_SOAK"))
	require.NoError(t, err, "NEKOQ_SOAK")
	for start := time.Now(); time.Since(start) < soak && !t.Failed(); {
		runModel(t, uint64(rand.Uint32()))
	}
}

const modelBanner = "banner"

// model writes, rotates and destroys logs, and plays a runtime whose sink blocks and which crashes. Every line must
// be committed once, in the order of its file and always with one ID, unless it was destroyed before its commit.
type model struct {
	*fixture
	random   *rand.Rand
	history  []string
	banner   bool // every file starts with the same line
	keepTime bool // compression keeps the modification time

	blocked  bool
	inFlight []connector.Batch

	logs      [2]modelLog
	files     int
	fileOf    map[string]int // by line
	destroyed map[string]bool
	committed map[string]bool // lines and IDs
	lastLine  map[int]string  // by file
	idOf      map[string]string
}

type modelLog struct {
	name    string
	file    int // number of the current file
	rotated int // highest index
}

func runModel(t *testing.T, seed uint64) {
	virtual.Run(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
		m := &model{
			fixture: newFixture(t, []string{"*.log", "*.log*"}[seed&1], ""), banner: seed&2 != 0, keepTime: seed&4 != 0,
			random: rand.New(rand.NewPCG(seed, 0)), logs: [2]modelLog{{name: "a.log"}, {name: "b.log"}},
			fileOf: map[string]int{}, destroyed: map[string]bool{}, committed: map[string]bool{},
			lastLine: map[int]string{}, idOf: map[string]string{},
		}
		defer func() {
			if t.Failed() {
				t.Logf("%s\n%sNEKOQ_SEED=%d go test ./pipelines/internal/file -run TestModel",
					strings.Join(m.history, "\n"), m.warned(), seed)
			}
		}()

		m.env.BatchRecords = 1 + m.random.IntN(5)
		for i := range m.logs {
			m.create(&m.logs[i])
		}
		m.run(0)
		for range 80 {
			m.change(&m.logs[m.random.IntN(len(m.logs))])
			m.pass(2 * rotationGrace)
		}
		m.finish()
	})
}

func (m *model) note(format string, args ...any) {
	m.history = append(m.history, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

func (m *model) change(l *modelLog) {
	switch n := m.random.IntN(20); {
	case n < 10:
		m.write(l.name, l.file)
	case n < 13:
		m.shift(l)
		m.note("rename %s", l.name)
		m.rename(l.name, l.name+".1")
		old := l.file
		m.create(l)
		m.pass(time.Second)
		if n == 10 && m.text(l.name+".1") != "" { // the writer has not reopened its log yet
			m.write(l.name+".1", old)
		}
	case n < 15:
		m.shift(l)
		m.note("copy %s", l.name)
		m.appendSlowly(l.name+".1", m.text(l.name))
		m.pass(time.Second)
		m.truncate(l)
	case n < 18:
		m.compressOldest(l)
	case n < 19:
		m.destroy(l.name)
		m.truncate(l)
	default:
		m.note("remove %s", l.name)
		m.destroy(l.name)
		m.remove(l.name)
		m.create(l)
	}
}

func (m *model) create(l *modelLog) {
	m.files++
	l.file = m.files
	m.append(l.name, "")
}

func (m *model) truncate(l *modelLog) {
	m.note("truncate %s", l.name)
	m.rewrite(l.name, "")
	m.create(l)
}

func (m *model) write(name string, file int) {
	var text string
	if m.banner && m.text(name) == "" {
		text = modelBanner + "\n"
	}
	for range 1 + m.random.IntN(4) {
		line := fmt.Sprintf("%04d %s.", len(m.fileOf), strings.Repeat("x", m.random.IntN(600)))
		m.fileOf[line] = file
		text += line + "\n"
	}
	m.note("write to %s up to line %04d", name, len(m.fileOf)-1)
	m.appendSlowly(name, text)
}

func (m *model) appendSlowly(name, text string) {
	half := m.random.IntN(len(text) + 1)
	m.append(name, text[:half])
	m.pass(time.Second)
	m.note("finish %s after %d bytes", name, half)
	m.append(name, text[half:])
}

// shift frees the name of the newest rotated file, and removes the oldest of five.
func (m *model) shift(l *modelLog) {
	for i := l.rotated; i >= 1; i-- {
		for _, extension := range []string{"", ".gz"} {
			switch name := fmt.Sprint(l.name, ".", i, extension); {
			case !m.exists(name):
			case i == 5:
				m.note("expire %s", name)
				m.destroy(name)
				m.remove(name)
			default:
				m.rename(name, fmt.Sprint(l.name, ".", i+1, extension))
			}
		}
	}
	l.rotated = min(l.rotated+1, 5)
}

func (m *model) compressOldest(l *modelLog) {
	for i := l.rotated; i >= 1; i-- {
		if name := fmt.Sprint(l.name, ".", i); m.exists(name) {
			m.note("compress %s", name)
			m.appendSlowly(name+".gz", gzipped(m.text(name)))
			if m.keepTime {
				m.copyTime(name, name+".gz")
			}
			m.remove(name)
			return
		}
	}
}

func (m *model) destroy(name string) {
	text := m.text(name)
	if strings.HasSuffix(name, ".gz") {
		z, buf := inflater{ctx: m.Context(), file: strings.NewReader(text), size: int64(len(text))}, make([]byte, 256<<10)
		n, _ := z.ReadAt(buf, 0)
		text = string(buf[:n])
	}
	for line := range strings.SplitSeq(text, "\n") {
		m.destroyed[line] = true
	}
}

// pass may begin or end an outage, and lets up to a time go by.
func (m *model) pass(longest time.Duration) {
	switch n := m.random.IntN(30); {
	case n < 2:
		m.note("crash")
		m.stop()
		m.inFlight = nil
	case n < 5 && m.source == nil:
		m.note("start")
		require.NoError(m, m.open())
	case n >= 27:
		m.blocked = !m.blocked
		m.note("blocked: %v", m.blocked)
	}

	if n := m.random.IntN(10); n == 0 {
		m.pump(longest)
	} else if n < 6 {
		m.pump(time.Duration(n) * 150 * time.Millisecond)
	}
}

// pump reads one batch ahead of the one that it delivers, as a runtime does.
func (m *model) pump(d time.Duration) {
	ctx, cancel := context.WithTimeout(m.Context(), d+time.Microsecond) // never at the moment of a scan
	defer cancel()

	for m.source != nil && ctx.Err() == nil {
		for len(m.inFlight) > 0 && m.deliver(m.inFlight[0]) {
			m.inFlight = m.inFlight[1:]
		}
		if len(m.inFlight) == 2 {
			break
		}
		if b, err := m.source.Read(ctx); err == nil {
			m.inFlight = append(m.inFlight, b)
		} else {
			require.ErrorIs(m, err, context.DeadlineExceeded)
		}
	}
	<-ctx.Done()
}

// deliver shows a batch to the sink, and reports whether it is committed.
func (m *model) deliver(b connector.Batch) bool {
	for _, r := range b.Records {
		line, id := string(r.Data), r.Attribute("id")
		require.NoError(m, r.Err)
		require.False(m, m.committed[id] || m.committed[line], "line %.6s of %s is repeated, or its ID is", line, r.Attribute("subject"))
		m.committed[id] = !m.blocked
		if line == modelBanner {
			continue
		}

		file, written := m.fileOf[line]
		require.True(m, written, "nobody wrote %q", line)
		require.Contains(m, []string{"", id}, m.idOf[line], "the ID of line %.4s has changed", line)
		require.Less(m, m.lastLine[file], line, "the order has changed")
		m.idOf[line] = id
		if !m.blocked {
			m.note("  commit %.4s of %s", line, r.Attribute("subject"))
			m.committed[line], m.lastLine[file] = true, line
		}
	}
	if m.blocked && len(b.Records) > 0 {
		return false
	}

	m.position = b.Position
	m.source.Committed(b.Position)
	return true
}

func (m *model) finish() {
	m.blocked = false
	if m.source == nil {
		require.NoError(m, m.open())
	}
	m.pump(4 * rotationGrace)

	for line := range m.fileOf {
		require.True(m, m.committed[line] || m.destroyed[line], "line %.4s is lost", line)
	}
	require.Zero(m, m.source.Progress())
}
