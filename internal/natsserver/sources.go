package natsserver

import (
	"cmp"
	"context"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// Positions says how far a stream has read its sources. A snapshot lacks that: the server infers it from the
// headers of the remaining messages, so a drained work queue would read everything again.
type Positions struct {
	AsOf uint64            `json:"as_of"` // the stream's own last sequence at that moment
	Read map[string]uint64 `json:"read"`  // by "ORIGIN FILTERS DESTINATIONS", the server's key for a source
}

// Positions returns those of a stream. Call it before the snapshot, or they may cover messages that it lacks.
func (r Requester) Positions(ctx context.Context, stream string) (*Positions, error) {
	var info server.StreamInfo
	err := r.Call(ctx, "STREAM.INFO."+stream, nil, &info)

	p := &Positions{info.State.LastSeq, map[string]uint64{}}
	for _, s := range info.Sources {
		if s.Seq > 0 && s.External == nil {
			p.Read[SourceKey(s.Name, s.FilterSubject, s.SubjectTransforms)] = s.Seq
		}
	}
	return p, err
}

// PositionsKey is the metadata key under which the staged copy of a migration has its Positions, as JSON.
const PositionsKey = "nekoq-migration-positions"

// SourceKey returns the server's key for a source in the same account.
func SourceKey(origin, filter string, transforms []server.SubjectTransformConfig) string {
	var filters, destinations []string
	for _, t := range transforms {
		filters = append(filters, cmp.Or(t.Source, ">"))
		destinations = append(destinations, cmp.Or(t.Destination, ">"))
	}
	return origin + " " + cmp.Or(strings.Join(filters, "\f"), filter, ">") + " " + cmp.Or(strings.Join(destinations, "\f"), ">")
}

// originOf returns the stream in a SourceKey.
func originOf(key string) string {
	origin, _, _ := strings.Cut(key, " ")
	return origin
}

var originHeader = regexp.MustCompile(`\r\nNats-Stream-Source: ([^ \r]+) (\d+)( [^ \r]+ [^ \r]+)`)

// advance takes account of a message in the snapshot.
func (p *Positions) advance(e *Entry) {
	if p == nil || e.Sequence <= p.AsOf {
		return
	}
	if m := originHeader.FindSubmatch(e.Header); m != nil {
		p.Read[string(m[1])+string(m[3])], _ = strconv.ParseUint(string(m[2]), 10, 64) // they are digits
	}
}

// MovePositionsInHeaders rewrites a snapshot in the current format, so that the header of each message from a source
// has the position that move returns. A stream with memory storage has no other record of its positions.
func MovePositionsInHeaders(stream string, content io.Reader, move func(origin string, position uint64) uint64) (io.ReadCloser, error) {
	r, err := readVerbatim(stream, content)
	if err != nil {
		return nil, err
	}

	return rewrite(content, func(w *SnapshotWriter) error {
		if err := w.WriteState(r.State); err != nil {
			return err
		}
		return r.EachMessage(func(e *Entry) error {
			if m := originHeader.FindSubmatchIndex(e.Header); m != nil {
				origin, start, end := string(e.Header[m[2]:m[3]]), m[4], m[5]
				position, _ := strconv.ParseUint(string(e.Header[start:end]), 10, 64) // they are digits
				e.Header = slices.Concat(e.Header[:start], strconv.AppendUint(nil, move(origin, position), 10), e.Header[end:])
			}
			return w.Write(e)
		})
	}), nil
}

// Store writes the positions into the directory of a restored stream. The server loads them when an update
// gives the stream its first sources. ends has the last sequence of each origin that was saved earlier: it
// will use the sequences after that again.
func (p *Positions) Store(store string, stream *server.JSApiStreamRestoreRequest, ends map[string]uint64) error {
	if p == nil || stream.Config.Storage != server.FileStorage {
		return nil
	}

	file := sourcesFile{asOf: stream.State.LastSeq}
	for key, position := range p.Read {
		if end, known := ends[originOf(key)]; known {
			position = min(position, end)
		}
		file.sources = append(file.sources, storedSource{key: key, position: position})
	}
	return file.write(store, stream.Config.Name)
}
