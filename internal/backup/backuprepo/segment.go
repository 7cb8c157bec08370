package backuprepo

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Segment is a range of the log. A heartbeat is an empty one, whose First is Last+1.
type Segment struct {
	First, Last uint64
	// Time is when the backup was current: the log up to Last has every write that was acknowledged before it.
	Time time.Time
	// Bytes is the size of the entries, and of the changes of event logs.
	Bytes int64
}

func logPosition(last uint64) string {
	digits := fmt.Sprintf("%020d", last)
	return "log/" + digits[:13] + "/" + digits[13:17] + "/" + digits
}

// Name returns the name of the segment's object.
func (s Segment) Name() string {
	return fmt.Sprintf("%s-%s-%d-%d", logPosition(s.Last), s.Time.UTC().Format(nameTime), s.First, s.Bytes)
}

// Segments yields the segments that end at or after an index. It passes the names of other objects to foreign, which may be nil.
func (r *Repo) Segments(ctx context.Context, from uint64, foreign func(name string)) iter.Seq2[Segment, error] {
	return func(yield func(Segment, error) bool) {
		for object, err := range r.ListLog(ctx, from) {
			if s, ok := r.ParseSegment(object.Name); ok || err != nil {
				if !yield(s, err) {
					return
				}
			} else if foreign != nil {
				foreign(object.Name)
			}
		}
	}
}

// ListLog yields the objects of the log, from the segments that end at an index on.
func (r *Repo) ListLog(ctx context.Context, from uint64) iter.Seq2[objectstore.Object, error] {
	after := r.Path(logPosition(from))
	if from == 0 {
		after = ""
	}
	return r.Store.List(ctx, r.Path("log"), after)
}

// ParseSegment returns the segment that has this name in the store.
func (r *Repo) ParseSegment(object string) (s Segment, ok bool) {
	s.Time = parseName(object, &s.Last, &s.First, &s.Bytes)
	return s, r.Path(s.Name()) == object
}

// parseName reads the fields of a name whose second one is a time. Callers compare the result's name with the original.
func parseName(name string, index *uint64, rest ...any) time.Time {
	var text string
	fields := strings.ReplaceAll(name[strings.LastIndex(name, "/")+1:], "-", " ")
	_, _ = fmt.Sscanf(fields, "%d %s"+strings.Repeat(" %d", len(rest)), append([]any{index, &text}, rest...)...)
	t, _ := time.Parse(nameTime, text)
	return t
}

// Content is what a segment's object holds, compressed with S2.
type Content struct {
	// ClusterVersion is at least that of the entries. It comes first, so that every release can read it.
	ClusterVersion uint32
	// Chain is the state's chain hash at Last, or 0 if the leader was too far ahead to know it.
	Chain uint64
	// AfterGap says that the entries before First were never uploaded.
	AfterGap bool
	// Base is the name of the newest full backup at the time, so that its loss shows.
	Base string
	// Entries omits the entries of Raft itself.
	Entries []Entry
	// EventLogs is nil below clusterversion.EventLogBackup, and from a leader without a broker.
	EventLogs *EventLogs
}

// Entry is an entry of the log, for state.Machine.ApplyEntry.
type Entry struct {
	Index, Term uint64
	Data        []byte
}

// Fields defines the stored encoding.
func (c *Content) Fields(codec *record.Codec) {
	record.Uint(codec, &c.ClusterVersion)
	codec.Uint(&c.Chain)
	codec.Bool(&c.AfterGap)
	codec.String(&c.Base)
	record.List(codec, &c.Entries, record.Struct)
	if codec.More(c.EventLogs != nil) {
		record.Optional(codec, &c.EventLogs, record.Struct[EventLogs])
	}
}

// Fields defines the stored encoding.
func (e *Entry) Fields(codec *record.Codec) {
	codec.Uint(&e.Index)
	codec.Uint(&e.Term)
	codec.Bytes(&e.Data)
}

const (
	// SegmentBytes is the size of the entries at which a segment ends.
	SegmentBytes = 4 << 20
	// maxContentBytes leaves room for the largest entry beyond that, and for event logs with the largest message.
	maxContentBytes = 192 << 20
)

// PutSegment stores a segment.
func (r *Repo) PutSegment(ctx context.Context, s Segment, c *Content) error {
	plain := record.Append(make([]byte, 0, int(s.Bytes)+16*len(c.Entries)+4096), c)
	//lint:ignore SA1019 S2 is the stored format, which earlier releases read too.
	compressed := s2.Encode(nil, plain)
	return r.put(ctx, s.Name(), compressed, plain)
}

// GetSegment reads and authenticates a whole segment. It returns version_too_old for one that this binary cannot apply.
func (r *Repo) GetSegment(ctx context.Context, s Segment) (c Content, err error) {
	err = r.Read(ctx, s.Name(), func(content io.Reader) error {
		compressed, err := io.ReadAll(io.LimitReader(content, maxContentBytes))
		if err != nil {
			return err
		}
		plain, err := s2.Decode(nil, compressed)
		if version, _ := binary.Uvarint(plain); version > uint64(state.MaxClusterVersion) {
			return errs.New(errs.VersionTooOld, "object %s has cluster version %d, but this binary supports versions up to %d: use a newer one",
				r.Path(s.Name()), version, state.MaxClusterVersion)
		}

		if err == nil {
			c, err = record.Decode[Content](plain)
		}
		if err != nil {
			return errs.New(errs.Corrupt, "its entries cannot be read: %v", err)
		}
		return nil
	})
	return c, err
}
