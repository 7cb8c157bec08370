package nats

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

// clockTolerance is how far a server's clock may be ahead of this command's when it expires a message.
const clockTolerance = 2 * time.Second

// The kinds of difference.
const (
	missingInCopy = "missing in NekoQ"
	onlyInCopy    = "only in NekoQ"
	altered       = "different in NekoQ"
)

// difference is a range of sequences whose messages all differ in the same way.
type difference struct {
	kind        string
	first, last uint64
}

func (d difference) String() string {
	if d.first == d.last {
		return fmt.Sprintf("message %d is %s", d.first, d.kind)
	}
	return fmt.Sprintf("messages %d to %d are %s", d.first, d.last, d.kind)
}

// compareMessages reads a stream and its copy in full, unless it has already found them equal as they are.
func (s *source) compareMessages(ctx context.Context, t *target, m move, copied *stream) ([]difference, error) {
	name, extents := m.Config.Name, [2]extent{m.extent(), copied.extent()}
	if s.verified[name] == extents {
		return nil, nil
	}
	t.run.Progress("verifying stream %s: %d messages", name, m.State.Msgs)

	got, err := t.snapshot(ctx, name)
	if err != nil {
		return nil, err
	}
	defer got.close()
	want, err := s.conn.snapshot(ctx, m.stream)
	if err != nil {
		return nil, err
	}
	defer want.close()

	differences, err := compareSnapshots(m, want, got)
	if err != nil || len(differences) > 0 {
		return differences, err
	}

	// The counts do not come from snapshots, and so reveal what every snapshot of the source lacks.
	if m.State.Msgs > copied.State.Msgs && m.Config.MaxAge == 0 && !m.Config.AllowMsgTTL && !m.mayFire && m.isCopied() {
		return nil, errs.New(errs.FailedPrecond, "stream %q counts %d messages, but its snapshot has %d; check the source's storage",
			name, m.State.Msgs, copied.State.Msgs)
	}
	s.verified[name] = extents
	return nil, nil
}

func compareSnapshots(m move, original, copied *snapshot) (differences []difference, err error) {
	atSource, sourceErr := readFirings(m, original)
	inCopy, copyErr := readFirings(m, copied)
	if err := cmp.Or(sourceErr, copyErr); err != nil {
		return nil, err
	}
	// A schedule that ends while its stream is being read can be missing from the copy, together with its firing.
	maps.DeleteFunc(atSource.sequences, func(_ uint64, schedule string) bool { return !inCopy.schedules[schedule] })

	want, got := newCursor(original, atSource), newCursor(copied, inCopy)
	for previous := ""; want.err == nil && got.err == nil && (want.msg != nil || got.msg != nil); {
		msg, kind := compareNext(want, got)
		mirrorIsAhead := m.Config.Mirror != nil && kind == onlyInCopy && msg.Sequence > m.State.LastSeq
		displacedInCopy := kind == missingInCopy && inCopy.mayHaveRemoved(msg) && msg.Sequence <= m.record.Last
		displacedAtSource := kind == onlyInCopy && atSource.mayHaveRemoved(msg)

		switch {
		case kind == "", mirrorIsAhead, displacedInCopy, displacedAtSource:
			kind = ""
		case kind != altered && hasExpired(&m.Config, msg):
			kind = ""
		case kind == previous:
			differences[len(differences)-1].last = msg.Sequence
		default:
			differences = append(differences, difference{kind, msg.Sequence, msg.Sequence})
		}
		previous = kind
	}
	return differences, cmp.Or(want.err, got.err)
}

// compareNext takes the message with the lowest sequence, and returns how it differs, or "".
func compareNext(want, got *cursor) (msg *natsserver.Entry, kind string) {
	switch {
	case got.msg == nil || (want.msg != nil && want.msg.Sequence < got.msg.Sequence):
		return want.take(), missingInCopy
	case want.msg == nil || got.msg.Sequence < want.msg.Sequence:
		return got.take(), onlyInCopy
	}

	a, b := want.take(), got.take()
	if a.Subject != b.Subject || a.Time != b.Time || !bytes.Equal(a.Header, b.Header) || !bytes.Equal(a.Data, b.Data) {
		return a, altered
	}
	return a, ""
}

// cursor looks one message ahead in a snapshot, and skips the firings.
type cursor struct {
	reader *natsserver.SnapshotReader
	msg    *natsserver.Entry // nil at the end
	fired  firings
	err    error
}

func newCursor(s *snapshot, fired firings) *cursor {
	c := &cursor{fired: fired}
	if c.reader, c.err = s.open(); c.err == nil {
		c.take()
	}
	return c
}

func (c *cursor) take() *natsserver.Entry {
	msg := c.msg
	for {
		if c.msg, c.err = c.reader.Next(); c.msg == nil || c.fired.sequences[c.msg.Sequence] == "" {
			return msg
		}
	}
}

// hasExpired reports whether a side may have removed a message because of its age.
func hasExpired(c *server.StreamConfig, msg *natsserver.Entry) bool {
	var ttl time.Duration
	if header, err := nats.DecodeHeadersMsg(msg.Header); err == nil && c.AllowMsgTTL {
		text := header.Get(server.JSMessageTTL)
		if strings.EqualFold(text, "never") {
			return false
		}
		if ttl, err = time.ParseDuration(text); err != nil {
			ttl, _ = time.ParseDuration(text + "s")
		}
	}

	age := time.Since(time.Unix(0, msg.Time)) + clockTolerance
	return (c.MaxAge > 0 && age >= c.MaxAge) || (ttl > 0 && age >= ttl)
}
