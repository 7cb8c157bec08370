package nats

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
)

// maxSourceSilence outlasts the heartbeat interval of a stream's source. After it, the reported lag is stale.
const maxSourceSilence = 3 * time.Second

// keepPositions makes the copy of a stream resume each source where the original stands. On its own, JetStream
// resumes after the newest stored message from that source, and without one skips all that is older than its last message.
//
// The nodes store the positions from the copy's metadata. A start sequence covers memory streams, and replicas that are down.
func (p planner) keepPositions(s *stream) {
	c := &s.Config
	positions := natsserver.Positions{AsOf: s.State.LastSeq, Read: map[string]uint64{}}

	for _, from := range c.Sources {
		if !p.needsPosition(s, from) {
			continue
		}

		position, known := p.positionIn(s, from)
		if position > 0 && position+1 >= from.OptStartSeq {
			positions.Read[natsserver.SourceKey(from.Name, from.FilterSubject, from.SubjectTransforms)] = position
		}
		from.OptStartSeq = max(from.OptStartSeq, position+1)
		from.OptStartTime = nil
		p.reportPosition(s, from.Name, known)
	}

	if len(positions.Read) > 0 {
		c.Metadata[natsserver.PositionsKey] = string(encode(positions))
	}
}

// needsPosition reports whether JetStream could resume a source at the wrong message on its own.
func (p planner) needsPosition(s *stream, from *server.StreamSource) bool {
	hasStartTime := from.OptStartTime != nil
	switch {
	case from.Consumer != nil:
		return false // that consumer has the position
	case hasStartTime && from.OptStartTime.After(time.Now()):
		return false // nothing has been read yet
	case s.State.Msgs != s.State.LastSeq:
		return true // the newest message from this source may be gone
	}
	return hasStartTime && p.mayBeFull(s)
}

// reportPosition reports that a source has got a start sequence, and what the stream may still receive twice.
func (p planner) reportPosition(s *stream, source string, known bool) {
	name := s.Config.Name
	p.report.Change("stream", name, "its source %q gets a start sequence, so that it resumes where it stands", source)

	hasGapsInMemory := s.State.NumDeleted > 0 && s.Config.Storage == server.MemoryStorage
	switch {
	case !known && p.mayBeFull(s):
		p.report.Leave("position", name, "the stream may be full, and the server does not report how far it has read %q; "+
			"drain it or raise its limits, or it may receive all messages from there again", source)
	case !known, hasGapsInMemory:
		p.report.Change("stream", name, "it may receive deleted messages from its source %q again", source)
	}
}

// positionIn returns the sequence up to which s has read one of its sources.
func (p planner) positionIn(s *stream, from *server.StreamSource) (position uint64, known bool) {
	origin := p.streams[from.Name]
	if origin == nil || origin.State.LastSeq == 0 {
		return 0, true
	}

	info := sourceInfo(s, from)
	if info == nil {
		return 0, false
	}
	if info.Seq > 0 {
		return info.Seq, true
	}

	// Older servers report only the lag, which omits a message that waits for room.
	isLagCurrent := info.Error == nil && info.Active >= 0 && info.Active < maxSourceSilence
	if isLagCurrent && info.Lag == 0 && !p.mayBeFull(s) {
		return origin.State.LastSeq, true
	}
	return 0, false
}

// sourceInfo returns the state of one source, or nil.
func sourceInfo(s *stream, from *server.StreamSource) *server.StreamSourceInfo {
	infos := slices.DeleteFunc(slices.Clone(s.Sources), func(info *server.StreamSourceInfo) bool {
		return info == nil || info.Name != from.Name || info.External != nil
	})
	if len(infos) == 1 {
		return infos[0] // 2.9 omits the filter
	}

	key := natsserver.SourceKey(from.Name, from.FilterSubject, from.SubjectTransforms)
	for _, info := range infos {
		if natsserver.SourceKey(info.Name, info.FilterSubject, info.SubjectTransforms) == key {
			return info
		}
	}
	return nil
}

// mayBeFull reports whether a stream may have rejected the next message of a source.
func (p planner) mayBeFull(s *stream) bool {
	c := &s.Config
	messages := int64(s.State.Msgs)
	if c.Discard != server.DiscardNew || messages == 0 {
		return false
	}

	atMessageLimit := c.MaxMsgs > 0 && messages >= c.MaxMsgs
	nearByteLimit := c.MaxBytes > 0 && int64(s.State.Bytes)+2*p.maxPayload > c.MaxBytes
	return c.DiscardNewPer || atMessageLimit || nearByteLimit
}

// mayRetrySource reports whether a stream, whose position follows only from its lag, may be about to retry a rejected message.
func mayRetrySource(m move) bool {
	return m.Config.Discard == server.DiscardNew &&
		slices.ContainsFunc(m.Sources, func(info *server.StreamSourceInfo) bool { return info != nil && info.Seq == 0 })
}
