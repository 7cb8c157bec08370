package replicas

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"
)

// nats-server can neither silence one replica nor copy it again. So an outdated replica leaves its stream, whose
// count is lower by one until a resize adds a new replica. Only one leaves at a time, and only while all others
// keep up and a complete one leads. The stream's metadata holds the plan, so any keeper can continue it.

// replacingKey is the metadata key of a stream whose count was lowered to drop an outdated replica.
const replacingKey = "nekoq-replacing"

// replacement is the value of replacingKey.
type replacement struct {
	count  int    // the replica count to restore
	server string // of the outdated replica
	group  string // its Raft group; a restored stream has another
}

func (r replacement) String() string { return fmt.Sprintf("%d %s %s", r.count, r.server, r.group) }

// replacementOf returns false if a stream has no replacement, or a client has changed its count since.
func replacementOf(c *server.StreamConfig) (r replacement, isReplacing bool) {
	_, err := fmt.Sscan(c.Metadata[replacingKey], &r.count, &r.server, &r.group)
	return r, err == nil && r.count == c.Replicas+1
}

// leavingServer returns the server whose outdated replica has yet to leave a stream, or "".
func leavingServer(stream *server.StreamDetail) string {
	r, isReplacing := replacementOf(stream.Config)
	isPeer := slices.ContainsFunc(stream.Cluster.Replicas, func(p *server.PeerInfo) bool { return p.Name == r.server })
	leadsOthers := stream.Cluster.Leader == r.server && len(stream.Cluster.Replicas) > 0
	if isReplacing && r.group == stream.RaftGroup && (isPeer || leadsOthers) {
		return r.server
	}
	return ""
}

// dropStep is the next step that takes an outdated replica from a stream.
type dropStep struct {
	action   dropAction
	outdated string
	source   string // a server with a complete replica
}

type dropAction int

const (
	keepAll       dropAction = iota
	moveLeader               // to the source
	moveConsumers            // their leaders, since the replica cannot leave yet
	lowerCount
	evacuateAgain // the count is lower already
)

// changesGroup reports whether the step outdates this round's survey of the stream.
func (step dropStep) changesGroup() bool {
	return step.action != keepAll && step.action != moveConsumers
}

// planDrop returns the next step for a stream.
func (e *evidence) planDrop(s *stream) dropStep {
	if s.detail == nil || s.detail.Cluster.Leader == "" {
		return dropStep{}
	}
	leader := s.detail.Cluster.Leader
	leaving := leavingServer(s.detail)
	outdated, sources := e.findOutdated(s, leaving)
	if len(sources) == 0 {
		return dropStep{}
	}

	// A new replica is a copy of the leader's.
	if !slices.Contains(sources, leader) {
		return dropStep{moveLeader, outdated, sources[0]}
	}

	isSettled := s.detail.Cluster.Desired == nil && s.detail.Config.Metadata[replacingKey] == ""
	switch {
	case leaving != "" && isDesired(s.detail, leaving):
		return dropStep{evacuateAgain, leaving, leader}
	case isSettled && e.othersKeepUp(s, outdated):
		return dropStep{lowerCount, outdated, leader}
	case leaving == "":
		return dropStep{moveConsumers, outdated, leader}
	}
	return dropStep{}
}

// findOutdated returns an outdated replica of a stream, and the current ones that have what it lacks.
func (e *evidence) findOutdated(s *stream, leaving string) (outdated string, sources []string) {
	copies := e.copies[s.Name]
	current := e.currentServers(s.Name, bestCopy(copies))
	if leaving != "" {
		return leaving, current
	}

	for _, name := range namesOf(copies) {
		sources = slices.Clone(e.suspicions[replicaID{s.detail.RaftGroup, name}].sources)
		sources = slices.DeleteFunc(sources, func(source string) bool { return !slices.Contains(current, source) })
		if len(sources) > 0 {
			return name, sources
		}
	}
	return "", nil
}

// othersKeepUp reports whether a stream has all its replicas, and those beside the outdated one follow its log.
func (e *evidence) othersKeepUp(s *stream, outdated string) bool {
	best := bestCopy(e.copies[s.Name])
	servers := serversOf(best)
	keepingUp := 0
	for _, c := range e.copies[s.Name] {
		if c.server != outdated && e.isCurrent(c, best) {
			keepingUp++
		}
	}
	return slices.Contains(servers, outdated) && len(servers) == best.Config.Replicas && keepingUp == len(servers)-1
}

// isDesired reports whether JetStream means to keep the replica of a server.
func isDesired(stream *server.StreamDetail, name string) bool {
	desired := stream.Cluster.Desired
	return desired == nil || slices.ContainsFunc(desired.Replicas, func(p *server.DesiredPeerInfo) bool { return p.Name == name })
}

// dropOutdated takes one step for each stream with an outdated replica.
func (k *Keeper) dropOutdated(ctx context.Context, srv *Server, e *evidence, streams []stream) {
	var group errgroup.Group
	group.SetLimit(maxResizes)
	for _, s := range streams {
		step := e.planDrop(&s)
		if step.action == keepAll {
			continue
		}

		group.Go(func() error {
			log := k.Log.With("stream", s.Name, "server", step.outdated)
			if err := step.take(ctx, srv, s.detail); err != nil {
				log.Debug("nats: cannot drop an outdated replica yet", "error", err)
			} else if step.action == lowerCount {
				log.Warn("nats: replacing a replica that lacks messages; consumers that its node has led may have skipped them")
			}
			return nil
		})
	}
	_ = group.Wait() // the steps log their errors
}

func (step dropStep) take(ctx context.Context, srv *Server, stream *server.StreamDetail) error {
	switch step.action {
	case moveLeader:
		return stepDown(ctx, srv, "STREAM.LEADER.STEPDOWN."+stream.Name, step.source)
	case moveConsumers:
		return step.moveConsumers(ctx, srv, stream.Name)
	case lowerCount:
		return step.lowerCount(ctx, srv, stream)
	default:
		return evacuate(ctx, srv, stream.Name, step.outdated)
	}
}

// lowerCount makes the outdated replica leave. JetStream keeps the leader, and would choose among the others a moment
// later. An evacuation decides that, but is rejected while the stream needs all its servers.
func (step dropStep) lowerCount(ctx context.Context, srv *Server, seen *server.StreamDetail) error {
	followStream(ctx, srv, seen.Name)
	info, err := infoOf(ctx, srv, seen.Name) // as late as possible, since the update overwrites all settings
	if err != nil {
		return err
	}
	isSameGroup := info.Cluster.RaftGroup == seen.RaftGroup && info.Config.Replicas == seen.Config.Replicas
	if !isSameGroup || info.Cluster.Leader != step.source || info.Cluster.Desired != nil {
		return errors.New("the stream has changed since the survey")
	}

	config := info.Config
	config.Metadata = maps.Collect(maps.All(config.Metadata)) // never nil
	config.Metadata[replacingKey] = replacement{config.Replicas, step.outdated, seen.RaftGroup}.String()
	config.Replicas--
	err = update(ctx, srv, &config)
	if _, isRejected := errors.AsType[*server.ApiError](err); !isRejected {
		_ = evacuate(ctx, srv, seen.Name, step.outdated) // it fails if JetStream has chosen well; otherwise the next round repeats it
	}
	return err
}

// moveConsumers keeps the consumers of a stream from delivering from the outdated replica, which would skip messages.
func (step dropStep) moveConsumers(ctx context.Context, srv *Server, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	stream, err := srv.JetStream.Stream(ctx, name)
	if err != nil {
		return err
	}

	consumers := stream.ListConsumers(ctx)
	for c := range consumers.Info() {
		if c.Cluster != nil && c.Cluster.Leader == step.outdated && len(c.Cluster.Replicas) > 0 {
			err = errors.Join(err, stepDown(ctx, srv, "CONSUMER.LEADER.STEPDOWN."+name+"."+c.Name, step.source))
		}
	}
	return errors.Join(err, consumers.Err())
}

func stepDown(ctx context.Context, srv *Server, method, successor string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return srv.API.Call(ctx, method, server.JSApiLeaderStepdownRequest{Placement: &server.Placement{Preferred: successor}}, nil)
}

// countAfterDrop is targetOf for a stream with replacingKey.
func (e *evidence) countAfterDrop(s *stream) int {
	config := s.detail.Config
	r, isReplacing := replacementOf(config)
	if !isReplacing {
		return config.Replicas // which removes the key
	}

	hasServers := min(e.size(), len(e.survey.responded)) >= r.count
	leaderIsCurrent := slices.Contains(s.Current, nodeOf(s.detail.Cluster.Leader))
	if leavingServer(s.detail) != "" || !hasServers || !leaderIsCurrent {
		return 0
	}

	// JetStream chooses the server, and one whose clock is still ahead would expire its new copy too.
	for name := range e.clocks {
		isCandidate := !slices.Contains(s.row.Servers, name)
		if isCandidate && expires(config) && e.offsetOf(name) > maxOffset {
			return 0
		}
	}
	return r.count
}
