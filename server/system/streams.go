package system

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/scheduling/crontab"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// StreamSource returns the health of all JetStream streams. Unless fresh is set, it may be a few seconds old.
type StreamSource func(ctx context.Context, fresh bool) ([]api.Stream, error)

// WithStreams adds the JetStream streams to a cluster's status, and keeps a removal from harming them.
type WithStreams struct {
	Cluster
	Streams StreamSource
}

// Status implements Cluster.
func (w WithStreams) Status(ctx context.Context) (api.Cluster, error) {
	status, err := w.Cluster.Status(ctx)
	if err != nil {
		return status, err
	}
	if streams, err := w.Streams(ctx, false /* fresh */); err == nil && len(streams) > 0 { // the status must work on a failing node
		status.Streams = summarize(streams, status.Quorum.MayFail)
	}
	return status, nil
}

const maxAffectedStreams = 100

// streamStates lists the states from the worst to the best.
var streamStates = []string{api.StreamLost, api.StreamNoLeader, api.StreamUnderReplicated, api.StreamHealthy}

func summarize(streams []api.Stream, mayFail int) *api.Streams {
	out := &api.Streams{Total: len(streams), Affected: []api.Stream{}}
	count := map[string]int{}
	for _, s := range streams {
		count[s.State]++
		if s.MayFail < mayFail {
			out.Exceptions++
		}
		if s.MayFail < mayFail || s.State != api.StreamHealthy {
			out.Affected = append(out.Affected, s)
		}
	}
	out.Lost = count[api.StreamLost]
	out.NoLeader = count[api.StreamNoLeader]
	out.UnderReplicated = count[api.StreamUnderReplicated]

	slices.SortStableFunc(out.Affected, func(a, b api.Stream) int {
		return cmp.Or(cmp.Compare(slices.Index(streamStates, a.State), slices.Index(streamStates, b.State)), cmp.Compare(a.MayFail, b.MayFail))
	})
	out.Affected = out.Affected[:min(len(out.Affected), maxAffectedStreams)]
	return out
}

// Remove implements Cluster.
func (w WithStreams) Remove(ctx context.Context, r api.RemoveRequest) (api.Done, error) {
	mayHoldStreams := func(m api.Member) bool { return m.ID == r.ID && m.Role != api.RoleLeaving && m.Role != api.RoleReplica }
	if r.Force || !slices.ContainsFunc(w.Members(), mayHoldStreams) {
		return w.Cluster.Remove(ctx, r)
	}
	err := w.Streams.check(ctx, "removing", r.ID, nil, 1)
	if err == nil {
		return w.Cluster.Remove(ctx, r)
	}

	// Force overrides the cluster's own check too, so its verdict must not stay hidden.
	status, _ := w.Cluster.Status(ctx)
	voters := slices.DeleteFunc(status.Nodes, func(n api.Node) bool { return n.ID == r.ID || n.Role != "voter" })
	if total := len(voters); total > 0 && len(slices.DeleteFunc(voters, func(n api.Node) bool { return !n.Alive || n.Behind })) <= total/2 {
		return api.Done{}, errs.New(errs.Conflict, "the remaining live nodes would have no quorum, and %s", errs.From(err).Message)
	}
	return api.Done{}, err
}

// CheckMaintenance returns an error if a stream needs a node while the others in maintenance are stopped.
func (source StreamSource) CheckMaintenance(ctx context.Context, node string, others []string) error {
	return source.check(ctx, "stopping", node, others, 0)
}

// check returns an error if a stream needs a node. Unlike a stop, a removal shrinks the stream's group by one.
func (source StreamSource) check(ctx context.Context, action, node string, stopped []string, shrink int) error {
	streams, err := source(ctx, true /* fresh */)
	if err != nil {
		return err
	}

	var lastCopy, quorum, commands []string
	for _, s := range streams {
		isUnknown := len(s.Replicas) == 0 && s.State != api.StreamLost
		if !isUnknown && !slices.Contains(s.Replicas, node) {
			continue
		}

		left := slices.DeleteFunc(slices.Clone(s.Current), func(id string) bool { return id == node || slices.Contains(stopped, id) })
		if len(left) == 0 {
			lastCopy = append(lastCopy, s.Name)
			if len(s.Replicas) == 1 && slices.Contains(s.Current, node) {
				commands = append(commands, editCommand("stream", sparingReplicas(shrink), s.Name))
			}
		} else if i := slices.IndexFunc(s.SingleConsumers, func(c api.SingleConsumer) bool { return c.Node == node }); i >= 0 {
			lastCopy = append(lastCopy, s.Name+"'s consumer "+s.SingleConsumers[i].Name)
			if slices.Contains(s.Current, node) {
				commands = append(commands, editCommand("consumer", len(s.Replicas), s.Name, s.SingleConsumers[i].Name))
			}
		} else if len(left) <= (len(s.Replicas)-shrink)/2 {
			quorum = append(quorum, s.Name)
		}
	}

	loss := "the last current copy"
	names := lastCopy
	if len(names) == 0 {
		loss = "the quorum"
		names = quorum
	}
	if len(names) == 0 {
		return nil
	}
	return errs.New(errs.FailedPrecond, "%s node %s could take away %s of %s; %s",
		action, node, loss, api.NameStreams(names, len(names)), remedyFor(commands))
}

// sparingReplicas returns the fewest replicas with which a stream keeps its quorum without one of their nodes.
func sparingReplicas(shrink int) int { return 3 - shrink }

// remedyFor says how to do without a node. commands copy what only that node has.
func remedyFor(commands []string) string {
	const maxCommands = 5
	if len(commands) == 0 {
		return "wait for missing replicas to return, add replicas, or use force"
	}
	shown := commands[:min(len(commands), maxCommands)]
	return "add replicas on other nodes with `" + strings.Join(shown, "`, `") + "`, and try again once they are copied; or use force to go on without a copy"
}

var plainWord = regexp.MustCompile(`^\w[\w-]*$`)

// editCommand returns the command of the NATS CLI that sets the replica count of a stream or a consumer.
func editCommand(kind string, replicas int, names ...string) string {
	words := []string{"nats", kind, "edit"}
	for _, name := range names {
		if !plainWord.MatchString(name) {
			name = crontab.Quote(name)
		}
		words = append(words, name)
	}
	return fmt.Sprintf("%s --replicas %d -f", strings.Join(words, " "), replicas)
}

func checkStreams(c *api.Cluster) (notices []api.Notice) {
	if c.Streams == nil {
		return nil
	}
	add := func(state string, count int, n api.Notice) {
		names := c.Streams.Names(func(s *api.Stream) bool { return s.State == state })
		n.Subject = clusterSubject
		n.Text = fmt.Sprintf(n.Text, api.NameStreams(names, count))
		if count > 0 {
			notices = append(notices, n)
		}
	}

	add(api.StreamLost, c.Streams.Lost, api.Notice{
		Code: "streams_lost", Severity: api.Bad, Text: "The cluster has lost the messages of %s", Link: linkCluster,
		Remedy: "Delete each of them, even if it is not found. Then restore it from a backup, or create it again",
	})
	add(api.StreamNoLeader, c.Streams.NoLeader, api.Notice{
		Code: "streams_no_leader", Severity: api.Bad, Text: "The cluster cannot write or read %s, for lack of a leader", Link: linkCluster,
		Remedy: "An election takes a few seconds. If it takes longer, restart the nodes that hold the replicas",
	})
	add(api.StreamUnderReplicated, c.Streams.UnderReplicated, api.Notice{
		Code: "streams_under_replicated", Severity: api.Warn, Text: "The cluster lacks a current replica of %s", Link: linkCluster,
		Remedy: "Replicas are copied automatically; stop no node meanwhile. If a node is down, restart or replace it. Correct a wrong clock, and replace a node whose copy stays incomplete",
	})
	return notices
}

var (
	streamsDesc = prometheus.NewDesc("nekoq_streams",
		"JetStream streams and event logs of the cluster, by replication state.", []string{"state"}, nil)
	streamsMayFailDesc = prometheus.NewDesc("nekoq_streams_may_fail",
		"Node failures that every stream tolerates; absent without streams.", nil, nil)
)

// Describe implements prometheus.Collector.
func (StreamSource) Describe(ch chan<- *prometheus.Desc) {
	ch <- streamsDesc
	ch <- streamsMayFailDesc
}

// Collect implements prometheus.Collector.
func (source StreamSource) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), peerTimeout)
	defer cancel()
	streams, err := source(ctx, false /* fresh */)
	if err != nil {
		return
	}

	count := map[string]float64{}
	for _, s := range streams {
		count[s.State]++
	}
	for _, state := range streamStates {
		ch <- prometheus.MustNewConstMetric(streamsDesc, prometheus.GaugeValue, count[state], state)
	}
	if len(streams) > 0 {
		weakest := slices.MinFunc(streams, func(a, b api.Stream) int { return cmp.Compare(a.MayFail, b.MayFail) })
		ch <- prometheus.MustNewConstMetric(streamsMayFailDesc, prometheus.GaugeValue, float64(weakest.MayFail))
	}
}
