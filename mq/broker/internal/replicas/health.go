package replicas

import (
	"cmp"
	"maps"
	"math/bits"
	"regexp"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/table"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

const (
	// fullReplicas is the replica count of supervised streams in a cluster that is large enough.
	fullReplicas = 3

	// MovedFromKey is the metadata key of a stream that was moved into the cluster with one replica.
	MovedFromKey = "nekoq-moved-from"
	// A user opts a stream out with this metadata.
	optOutKey, optOutValue = "nekoq-replicas", "manual"

	// lossReportedFor is how long a lost stream needs attention, unless it is created again.
	lossReportedFor = 24 * time.Hour
	// maxSilence is how long a leader may not have heard from a current replica.
	maxSilence = 10 * time.Second
)

var resemblesOptOut = regexp.MustCompile(`(?i)^nekoq.?replicas?$`)

// CheckMetadata rejects a misspelled opt-out in the metadata of a stream.
func CheckMetadata(metadata map[string]string) error {
	for key, value := range metadata {
		if resemblesOptOut.MatchString(key) && (key != optOutKey || value != optOutValue) {
			return errs.New(errs.InvalidArgument, "metadata %s is %.40q; use %s=%s, or remove it for automatic replicas", key, value, optOutKey, optOutValue)
		}
	}
	return nil
}

// evidence is everything from which the health of streams follows.
type evidence struct {
	*survey
	roster
	inventory map[string]table.Stream
	logs      map[string]bool // the event logs
	previous  *survey         // nil for the first
	// earlier has each stream's last sequence of a moment ago. A replica of a busy stream is always a little behind.
	earlier map[string]uint64
	store   string // see table.Stream.Store
	small   bool   // the cluster has fewer than fullReplicas nodes, or had at the previous survey
	now     time.Time
}

// stream is the verdict on one stream.
type stream struct {
	api.Stream
	row        table.Stream         // its next row in the inventory
	detail     *server.StreamDetail // from its leader, or else its most advanced copy; nil if none responded
	supervised bool
}

// judge returns the streams that exist or were lost, sorted by name.
func (e *evidence) judge() (streams []stream) {
	names := slices.Concat(slices.Collect(maps.Keys(e.copies)), slices.Collect(maps.Keys(e.names)),
		slices.Collect(maps.Keys(e.inventory)), slices.Collect(maps.Keys(e.logs)))
	slices.Sort(names)

	for _, name := range slices.Compact(names) {
		if len(e.copies[name]) > 0 {
			streams = append(streams, e.judgeCopies(name))
		} else if s, exists := e.judgeAbsent(name); exists {
			streams = append(streams, s)
		}
	}
	return streams
}

// judgeCopies judges a stream of which a server has a copy.
func (e *evidence) judgeCopies(name string) stream {
	copies := e.copies[name]
	best := slices.MaxFunc(copies, func(a, b streamCopy) int { return cmp.Compare(a.State.LastSeq, b.State.LastSeq) })
	if i := slices.IndexFunc(copies, streamCopy.isLeader); i >= 0 {
		best = copies[i]
	}

	s := stream{Stream: api.Stream{Name: name}, detail: best.StreamDetail, row: e.nextRow(best)}
	// An asynchronous stream cannot be replicated.
	s.supervised = best.Config.Metadata[optOutKey] != optOutValue && best.Config.PersistMode != server.AsyncPersistMode &&
		(e.logs[name] || s.row.Keep > 0)
	s.Wanted = best.Config.Replicas
	if s.supervised {
		s.Wanted = max(s.Wanted, s.row.Keep, fullReplicas)
	}
	s.Wanted = max(min(s.Wanted, len(e.members)), 1)

	var current []string
	for _, c := range copies {
		if e.isCurrent(c, best) && (!hasGaps(e.survey, c.server, name) || !hasGaps(e.previous, c.server, name)) {
			current = append(current, c.server)
		}
	}
	slices.Sort(current)
	s.Replicas, s.Current = e.nodesOf(s.row.Servers), e.nodesOf(current)
	quorum := len(s.row.Servers)/2 + 1
	s.MayFail = max(len(s.Current)-quorum, 0)

	switch {
	case s.row.Lost != 0:
		s.State = api.StreamLost
	case !best.isLeader() || len(copies) < quorum: // a leader takes seconds to notice that it has lost its quorum
		s.State = api.StreamNoLeader
		s.MayFail = 0
	case len(s.Current) < s.Wanted || best.Cluster.Desired != nil:
		s.State = api.StreamUnderReplicated
	default:
		s.State = api.StreamHealthy
	}
	return s
}

// isCurrent reports whether c is a replica that keeps up with best. Raft calls a replica current while it
// is still fetching the messages of a snapshot, so the sequences are compared too.
func (e *evidence) isCurrent(c, best streamCopy) bool {
	if c.server == best.server {
		return true
	}
	required := best.State.LastSeq
	if earlier, known := e.earlier[best.Name]; known {
		required = min(required, earlier)
	}

	return c.State.LastSeq >= required && slices.ContainsFunc(best.Cluster.Replicas, func(p *server.PeerInfo) bool {
		return p.Name == c.server && !p.Pending && (!best.isLeader() || p.Active < maxSilence)
	})
}

// hasGaps reports whether a server's copy has fewer messages than another at the same sequence, as it does
// after its files were damaged. Copies may differ where consumers or the clock remove messages.
func hasGaps(s *survey, name, stream string) bool {
	if s == nil {
		return false
	}
	copies := s.copies[stream]
	i := slices.IndexFunc(copies, func(c streamCopy) bool { return c.server == name })
	return i >= 0 && copies[i].Config.Retention == server.LimitsPolicy && !isSuspended(copies[i].Config) && slices.ContainsFunc(copies, func(other streamCopy) bool {
		return other.State.LastSeq == copies[i].State.LastSeq && other.State.Msgs > copies[i].State.Msgs &&
			(other.Config.MaxAge == 0 || time.Since(other.State.FirstTime) < other.Config.MaxAge-maxSilence)
	})
}

// nextRow returns the inventory's row for a stream.
func (e *evidence) nextRow(c streamCopy) table.Stream {
	prev := e.inventory[c.Name]
	row := table.Stream{Created: c.Created.UnixNano(), Store: e.store, Servers: []string{c.server}}
	isNew := row.Created != prev.Created && (prev.Created != 0 || row.Created > prev.Lost)
	// A copy gets its metadata only at the end of its move, and a client may overwrite it at any time.
	isMoved := c.Config.Metadata[MovedFromKey] != "" || (prev.Store != "" && prev.Store != e.store)
	if isMoved || (isNew && e.small) {
		row.Keep = fullReplicas
	}
	if last := c.State.LastSeq; last > 0 {
		row.Sequence = 1 << (bits.Len64(last) - 1) // so that the row rarely changes
	}
	for _, p := range c.Cluster.Replicas {
		row.Servers = append(row.Servers, p.Name)
	}
	slices.Sort(row.Servers)
	row.Servers = slices.Compact(row.Servers)
	if isNew {
		return row
	}

	row.Keep = max(row.Keep, prev.Keep)
	if e.mustShrink(c.Config) {
		row.Keep = max(row.Keep, c.Config.Replicas)
	}
	if slices.ContainsFunc(row.Servers, e.isUnknown) {
		row.Servers = prev.Servers
	}

	// JetStream silently starts a stream again from its beginning if its only copy is gone, or all that were in memory.
	isOnlyCopy := c.Config.Replicas == 1 && c.Cluster.RaftGroup == ""
	inMemory := c.Config.Storage == server.MemoryStorage
	if inMemory && !c.isLeader() {
		row.Sequence = max(row.Sequence, prev.Sequence) // the election will tell
	}
	if ((isOnlyCopy && !inMemory) || (inMemory && c.isLeader())) && c.State.LastSeq < prev.Sequence {
		row.Lost = e.now.UnixNano()
	} else if !e.isLossExpired(prev) {
		row.Lost = prev.Lost
	}
	return row
}

// judgeAbsent judges a stream of which no responding server has a copy. exists is false if it was deleted.
func (e *evidence) judgeAbsent(name string) (s stream, exists bool) {
	row, recorded := e.inventory[name]
	s = stream{row: row, Stream: api.Stream{Name: name, State: api.StreamNoLeader, Replicas: []string{}, Current: []string{}}}
	s.Wanted = max(len(row.Servers), 1)

	sameStore := row.Store == e.store
	if sameStore {
		s.Replicas = e.nodesOf(row.Servers)
	}
	anyResponded := slices.ContainsFunc(row.Servers, func(name string) bool { return e.survey.responded[name] })
	allRemoved := !slices.ContainsFunc(row.Servers, func(name string) bool { return !e.isFormer(name) })
	// One look is not enough while a topic is being created or deleted, or a move begins.
	// A standalone server that has yet to join the other members cannot see their streams.
	isGone := e.lacks(name) && e.previous != nil && e.previous.lacks(name) && (e.meta != nil || len(e.members) <= 1)

	switch {
	case e.logs[name] && isGone:
		s.row = table.Stream{} // the topic is the record
	case e.logs[name] && e.lacks(name):
		return s, true
	case sameStore && e.lacks(name) && (anyResponded || row.Lost != 0), e.isLossExpired(row):
		return s, false
	case row.Lost != 0:
	case sameStore && allRemoved, !sameStore && isGone && !e.hasSilentPeer(): // a restore, a recovery or a move lacked it
		s.row.Lost = e.now.UnixNano()
	case !recorded && e.names[name] && e.lacksOnlyFormerPeers(): // it was too new for the inventory
		s.row = table.Stream{Store: e.store, Lost: e.now.UnixNano()}
	default:
		return s, true
	}
	s.State = api.StreamLost
	return s, true
}

func (e *evidence) lacksOnlyFormerPeers() bool {
	former := e.formerPeers(e.peers())
	return len(former) > 0 && !slices.ContainsFunc(e.peers(), func(p *server.PeerInfo) bool {
		return !e.survey.responded[p.Name] && !slices.Contains(former, p)
	})
}

func (e *evidence) isLossExpired(row table.Stream) bool {
	return row.Lost != 0 && e.now.Sub(time.Unix(0, row.Lost)) > lossReportedFor
}

// missesStream reports whether a stream has no copy, although it may exist.
func (e *evidence) missesStream() bool {
	for name, row := range e.inventory {
		if len(e.copies[name]) == 0 && (row.Lost == 0 || row.Store == e.store) {
			return true
		}
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(e.logs)), func(name string) bool { return len(e.copies[name]) == 0 })
}
