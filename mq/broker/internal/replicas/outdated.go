package replicas

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Each server expires the messages of its replica by its own clock, outside the Raft log. So Raft calls a replica
// current although a wrong clock, or damage, has taken messages from it. Such a replica is outdated, and only a
// comparison with the others shows it. This file decides which replicas are outdated; replace.go acts on that.

const (
	// maxEarly is how long before the others a replica may remove a message. Clocks, timers and appliers differ.
	maxEarly = 10 * time.Second
	// maxApplyDelay replaces it where no timer is involved.
	maxApplyDelay = 2 * time.Second
	// maxOffset is how far from the cluster's time the clock of a server may be to count as right.
	maxOffset = maxEarly / 2
)

type replicaID struct{ group, server string }

func idOf(c streamCopy) replicaID { return replicaID{c.RaftGroup, c.server} }

// suspicion is what the surveys so far have shown of a replica.
type suspicion struct {
	// state is its state at the time since. In every later survey, another replica still had some message
	// that it lacked then. That also shows in a busy stream, whose replicas are never at the same sequence.
	state server.StreamState
	since time.Time

	wasAhead bool // its clock was ahead, and it has not been seen complete since
	hasFewer bool // than another replica, in the last survey

	sources []string // the servers that have what it lacks; empty unless it is outdated
}

// compareCopies brings e.suspicions from the previous survey to this one.
func (e *evidence) compareCopies() {
	next := map[replicaID]suspicion{}
	for id, s := range e.suspicions {
		if !e.survey.responded[id.server] && e.isMember(id.server) {
			next[id] = suspicion{wasAhead: s.wasAhead, hasFewer: s.hasFewer}
		}
	}

	for _, copies := range e.copies {
		best := bestCopy(copies)
		for _, c := range copies {
			if c.RaftGroup != "" && len(c.Cluster.Replicas) > 0 {
				next[idOf(c)] = e.suspect(c, best)
			}
		}
	}
	e.suspicions = next
}

// suspect returns the next suspicion of a replica.
func (e *evidence) suspect(c, best streamCopy) suspicion {
	prev := e.suspicions[idOf(c)]
	keepsUp := e.isCurrent(c, best)
	witnesses := e.witnessesFor(c, best)

	var fuller, holders []streamCopy
	for _, other := range witnesses {
		if hasFewer(&c.State, &other.State) {
			fuller = append(fuller, other)
		}
		if keepsUp && stillLacks(&prev.state, &c.State, &other.State) && !e.isOverdue(other) {
			holders = append(holders, other)
		}
	}

	next := suspicion{state: c.State, since: e.now, hasFewer: len(fuller) > 0}
	if len(holders) > 0 {
		next.state = prev.state
		next.since = prev.since
	}
	isAhead := expires(c.Config) && e.offsetOf(c.server) > maxEarly
	seemsComplete := keepsUp && len(witnesses) > 0 && !next.hasFewer
	next.wasAhead = isAhead || (prev.wasAhead && !seemsComplete)

	// A single replica with more messages may be the wrong one. It counts only if a clock explains the difference.
	isOutvoted := len(holders) > len(serversOf(best))/2
	hasExpiredEarly := slices.ContainsFunc(holders, func(other streamCopy) bool { return startsEarlier(other, &prev.state) })
	isLikely := isOutvoted || hasExpiredEarly
	isEvident := isOutvoted && hasExpiredEarly && !slices.ContainsFunc(holders, e.mayExpireSoon)
	lasted := e.now.Sub(next.since)
	switch {
	case next.wasAhead && next.hasFewer && prev.hasFewer:
		next.sources = namesOf(fuller)
	case isLikely && lasted >= maxEarly, isEvident && lasted >= maxApplyDelay:
		next.sources = namesOf(holders)
	}
	return next
}

// witnessesFor returns the other replicas that follow the log, and remove messages at the right time.
func (e *evidence) witnessesFor(c, best streamCopy) (witnesses []streamCopy) {
	for _, other := range e.copies[c.Name] {
		isPeer := other.server != c.server && other.RaftGroup == c.RaftGroup
		hasWrongClock := expires(c.Config) && e.offsetOf(other.server).Abs() > maxOffset
		if isPeer && !hasWrongClock && e.isCurrent(other, best) {
			witnesses = append(witnesses, other)
		}
	}
	return witnesses
}

// offsetOf returns how far the clock of a server is ahead of the cluster's time, or 0 if it has not responded.
func (e *evidence) offsetOf(name string) time.Duration {
	if t, responded := e.clocks[name]; responded {
		return t.Sub(e.clusterTime)
	}
	return 0
}

// isOverdue reports whether a replica has yet to expire its first message, as after a step of its clock.
func (e *evidence) isOverdue(c streamCopy) bool {
	return c.Config.MaxAge > 0 && e.clusterTime.Sub(c.State.FirstTime)-maxOffset > c.Config.MaxAge
}

// mayExpireSoon reports whether the first message of a replica with max_age may be near its end.
func (e *evidence) mayExpireSoon(c streamCopy) bool {
	return c.Config.AllowMsgTTL || e.clusterTime.Sub(c.State.FirstTime)+maxEarly > c.Config.MaxAge
}

func expires(c *server.StreamConfig) bool { return c.MaxAge > 0 || c.AllowMsgTTL }

// removedFrom returns how many sequences of a replica have no message.
func removedFrom(s *server.StreamState) uint64 { return s.LastSeq - s.Msgs }

// hasFewer reports whether a replica has fewer messages than another, and not just because one of them lags.
func hasFewer(own, other *server.StreamState) bool {
	return own.Msgs < other.Msgs && removedFrom(own) > removedFrom(other)
}

// stillLacks reports whether another replica has a message that this one had removed in an earlier state.
func stillLacks(earlier, own, other *server.StreamState) bool {
	wasCopiedAgain := own.FirstSeq < earlier.FirstSeq || removedFrom(own) < removedFrom(earlier)
	hasAsMany := own.LastSeq == other.LastSeq && own.Msgs >= other.Msgs
	if wasCopiedAgain || hasAsMany || other.Msgs == 0 || other.LastSeq < earlier.LastSeq {
		return false
	}
	return other.FirstSeq < earlier.FirstSeq || removedFrom(other) < removedFrom(earlier)
}

// startsEarlier reports whether a replica has messages before a state, which only max_age removes outside the log.
func startsEarlier(c streamCopy, than *server.StreamState) bool {
	retainsByLimits := c.Config.Retention == server.LimitsPolicy && !isSuspended(c.Config)
	return retainsByLimits && c.Config.MaxAge > 0 && c.State.FirstSeq < than.FirstSeq
}

func namesOf(copies []streamCopy) (servers []string) {
	for _, c := range copies {
		servers = append(servers, c.server)
	}
	slices.Sort(servers)
	return servers
}
