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
	optOutKey   = "nekoq-replicas"
	optOutValue = "manual"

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

	clusterTime time.Time // at the end of the survey
	suspicions  map[replicaID]suspicion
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
	names := slices.Collect(maps.Keys(e.copies))
	names = slices.AppendSeq(names, maps.Keys(e.names))
	names = slices.AppendSeq(names, maps.Keys(e.inventory))
	names = slices.AppendSeq(names, maps.Keys(e.logs))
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
	best := bestCopy(copies)

	s := stream{Stream: api.Stream{Name: name}, detail: best.StreamDetail, row: e.nextRow(best)}
	s.supervised = allowsSupervision(best.Config) && (e.logs[name] || s.row.Keep > 0)
	if s.supervised && slices.ContainsFunc(copies, func(c streamCopy) bool { return isBeforeGap(c, best.StreamDetail) }) {
		s.row.Keep = max(s.row.Keep, best.Config.Replicas) // its replacement may lower the count
	}

	s.Wanted = best.Config.Replicas
	if r, isReplacing := replacementOf(best.Config); isReplacing {
		s.Wanted = r.count
	}
	if s.supervised {
		s.Wanted = max(s.Wanted, s.row.Keep, fullReplicas)
	}
	s.Wanted = max(min(s.Wanted, len(e.members)), 1)

	s.Replicas = e.nodesOf(s.row.Servers)
	s.Current = e.nodesOf(e.currentServers(name, best))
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

// bestCopy returns the leader's copy, or else the most advanced one.
func bestCopy(copies []streamCopy) streamCopy {
	if i := slices.IndexFunc(copies, streamCopy.isLeader); i >= 0 {
		return copies[i]
	}
	return slices.MaxFunc(copies, func(a, b streamCopy) int { return cmp.Compare(a.State.LastSeq, b.State.LastSeq) })
}

// allowsSupervision reports whether the keeper may choose a stream's replica count.
func allowsSupervision(c *server.StreamConfig) bool {
	hasOptedOut := c.Metadata[optOutKey] == optOutValue
	canReplicate := c.PersistMode != server.AsyncPersistMode
	return canReplicate && !hasOptedOut
}

// currentServers returns the sorted servers whose copies keep up with best. Gaps count only if two surveys show them.
func (e *evidence) currentServers(name string, best streamCopy) (servers []string) {
	for _, c := range e.copies[name] {
		if !e.isCurrent(c, best) {
			continue
		}
		isDamaged := e.hasGaps(e.survey, c.server, name) && e.hasGaps(e.previous, c.server, name)
		isOutdated := len(e.suspicions[idOf(c)].sources) > 0 || c.server == leavingServer(best.StreamDetail)
		if !isDamaged && !isOutdated {
			servers = append(servers, c.server)
		}
	}
	slices.Sort(servers)
	return servers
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
	if c.State.LastSeq < required {
		return false
	}

	return slices.ContainsFunc(best.Cluster.Replicas, func(p *server.PeerInfo) bool {
		isSilent := best.isLeader() && p.Active >= maxSilence
		return p.Name == c.server && !p.Pending && !isSilent
	})
}

// hasGaps reports whether a server's copy has fewer messages than another at the same sequence, as it does
// after its files were damaged. Copies may differ where consumers or the clock remove messages.
func (e *evidence) hasGaps(s *survey, name, stream string) bool {
	if s == nil {
		return false
	}
	copies := s.copies[stream]
	i := slices.IndexFunc(copies, func(c streamCopy) bool { return c.server == name })
	if i < 0 {
		return false
	}

	own := copies[i]
	if own.Config.Retention != server.LimitsPolicy || isSuspended(own.Config) {
		return false
	}
	return slices.ContainsFunc(copies, func(other streamCopy) bool {
		hasMore := other.State.LastSeq == own.State.LastSeq && other.State.Msgs > own.State.Msgs
		isExpiring := other.Config.MaxAge != 0 && time.Since(other.State.FirstTime) >= other.Config.MaxAge-maxSilence
		expiresLate := expires(other.Config) && e.offsetOf(other.server) < -maxOffset
		return hasMore && !isExpiring && !expiresLate
	})
}

// nextRow returns the inventory's row for a stream.
func (e *evidence) nextRow(c streamCopy) table.Stream {
	prev := e.inventory[c.Name]
	row := table.Stream{Created: c.Created.UnixNano(), Store: e.store, Servers: serversOf(c)}
	row.IsLog = e.logs[c.Name]

	isNew := row.Created != prev.Created && (prev.Created != 0 || row.Created > prev.Lost)
	// A copy gets its metadata only at the end of its move, and a client may overwrite it at any time.
	isMoved := c.Config.Metadata[MovedFromKey] != "" || (prev.Store != "" && prev.Store != e.store)
	if isMoved || (isNew && e.small) {
		row.Keep = fullReplicas
	}
	if last := c.State.LastSeq; last > 0 {
		row.Sequence = 1 << (bits.Len64(last) - 1) // so that the row rarely changes
	}
	if isNew {
		return row
	}

	row.IsLog = row.IsLog || prev.IsLog // its stream is deleted after its topic
	row.Keep = max(row.Keep, prev.Keep)
	if e.mustShrink(c.Config) {
		row.Keep = max(row.Keep, c.Config.Replicas)
	}
	if slices.ContainsFunc(row.Servers, e.isUnknown) {
		row.Servers = prev.Servers
	}

	if c.Config.Storage == server.MemoryStorage && !c.isLeader() {
		row.Sequence = max(row.Sequence, prev.Sequence) // the election will tell
	}
	if hasStartedOver(c, prev) {
		row.Lost = e.now.UnixNano()
	} else if !e.isLossExpired(prev) {
		row.Lost = prev.Lost
	}
	return row
}

// serversOf returns the sorted servers of a stream, as one copy knows them.
func serversOf(c streamCopy) []string {
	servers := []string{c.server}
	for _, p := range c.Cluster.Replicas {
		servers = append(servers, p.Name)
	}
	slices.Sort(servers)
	return slices.Compact(servers)
}

// hasStartedOver reports whether JetStream has silently started a stream again from its beginning. It does so
// if the only copy is gone, or all that were in memory.
func hasStartedOver(c streamCopy, prev table.Stream) bool {
	if c.State.LastSeq >= prev.Sequence {
		return false
	}
	if c.Config.Storage == server.MemoryStorage {
		return c.isLeader()
	}
	return c.Config.Replicas == 1 && c.Cluster.RaftGroup == ""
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
	isGone := e.isGone(name)
	wasDeleted := sameStore && e.lacks(name) && (anyResponded || row.Lost != 0)
	wasDeletedLog := row.IsLog && !e.logs[name] && e.lacks(name)
	lostItsServers := sameStore && allRemoved
	wasLeftBehind := !sameStore && isGone && !e.hasSilentPeer() // by a restore, a recovery or a move

	switch {
	case e.logs[name] && isGone:
		s.row = table.Stream{} // the topic is the record
	case e.logs[name] && e.lacks(name):
		return s, true
	case wasDeleted, wasDeletedLog, e.isLossExpired(row):
		return s, false
	case row.Lost != 0: // the loss is recorded already
	case lostItsServers, wasLeftBehind:
		s.row.Lost = e.now.UnixNano()
	case !recorded && e.names[name] && e.lacksOnlyFormerPeers(): // it was too new for the inventory
		s.row = table.Stream{Store: e.store, Lost: e.now.UnixNano()}
	default:
		return s, true
	}
	s.State = api.StreamLost
	return s, true
}

// isGone reports whether JetStream certainly lacks a stream.
func (e *evidence) isGone(name string) bool {
	if e.meta == nil && len(e.members) > 1 {
		return false // a standalone server that has yet to join the other members cannot see their streams
	}

	// One look is not enough while a topic is being created or deleted, or a move begins.
	return e.lacks(name) && e.previous != nil && e.previous.lacks(name)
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
	for name := range e.logs {
		if len(e.copies[name]) == 0 {
			return true
		}
	}
	return false
}
