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
	hasAllMessages := s.State.Msgs == s.State.LastSeq

	for _, from := range c.Sources {
		startsLater := from.OptStartTime != nil && from.OptStartTime.After(time.Now())
		if from.Consumer != nil || startsLater || (hasAllMessages && (from.OptStartTime == nil || !p.mayBeFull(s))) {
			continue
		}

		position, known := p.positionIn(s, from)
		if position > 0 && position+1 >= from.OptStartSeq {
			positions.Read[natsserver.SourceKey(from.Name, from.FilterSubject, from.SubjectTransforms)] = position
		}
		from.OptStartSeq = max(from.OptStartSeq, position+1)
		from.OptStartTime = nil
		p.report.Change("stream", c.Name, "its source %q gets a start sequence, so that it resumes where it stands", from.Name)

		switch {
		case !known && p.mayBeFull(s):
			p.report.Leave("position", c.Name, "the stream may be full, and the server does not report how far it has read %q; "+
				"drain it or raise its limits, or it may receive all messages from there again", from.Name)
		case !known, s.State.NumDeleted > 0 && c.Storage == server.MemoryStorage:
			p.report.Change("stream", c.Name, "it may receive deleted messages from its source %q again", from.Name)
		}
	}

	if len(positions.Read) > 0 {
		c.Metadata[natsserver.PositionsKey] = string(encode(positions))
	}
}

// positionIn returns the sequence up to which s has read one of its sources.
func (p planner) positionIn(s *stream, from *server.StreamSource) (position uint64, known bool) {
	switch info, origin := sourceInfo(s, from), p.streams[from.Name]; {
	case origin == nil || origin.State.LastSeq == 0:
		return 0, true
	case info == nil:
		return 0, false
	case info.Seq > 0:
		return info.Seq, true
	case info.Lag == 0 && info.Error == nil && info.Active >= 0 && info.Active < maxSourceSilence && !p.mayBeFull(s):
		return origin.State.LastSeq, true // older servers report only the lag, which omits a message that waits for room
	}
	return 0, false
}

// sourceInfo returns the state of one source, or nil.
func sourceInfo(s *stream, from *server.StreamSource) *server.StreamSourceInfo {
	infos := slices.DeleteFunc(slices.Clone(s.Sources), func(info *server.StreamSourceInfo) bool {
		return info == nil || info.Name != from.Name || info.External != nil
	})

	key := natsserver.SourceKey(from.Name, from.FilterSubject, from.SubjectTransforms)
	for _, info := range infos {
		if len(infos) == 1 || natsserver.SourceKey(info.Name, info.FilterSubject, info.SubjectTransforms) == key { // 2.9 omits the filter
			return info
		}
	}
	return nil
}

// mayBeFull reports whether a stream may have rejected the next message of a source.
func (p planner) mayBeFull(s *stream) bool {
	c := &s.Config
	messages := int64(s.State.Msgs)
	bytes := int64(s.State.Bytes)
	return c.Discard == server.DiscardNew && messages > 0 &&
		(c.DiscardNewPer || (c.MaxMsgs > 0 && messages >= c.MaxMsgs) || (c.MaxBytes > 0 && bytes+2*p.maxPayload > c.MaxBytes))
}

// mayRetrySource reports whether a stream, whose position follows only from its lag, may be about to retry a rejected message.
func mayRetrySource(m move) bool {
	return m.Config.Discard == server.DiscardNew &&
		slices.ContainsFunc(m.Sources, func(info *server.StreamSourceInfo) bool { return info != nil && info.Seq == 0 })
}
