package replicas

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/sleep"
)

// A stream with one replica has no Raft log. When it gets more, nats-server starts a log and takes a
// snapshot, but writes past the log for another moment. A crash before the next snapshot loses those
// messages (snapshots.go), and the stream then waits forever for a replica that has them. So all nodes
// hold its publishes for that moment.

// HoldSubject is where each node receives holds, in the system account.
const HoldSubject = "$NEKOQ.HOLD"

const (
	maxHold = 10 * time.Second // also ends the holds of a node that has died
	// startTimeout ends a hold if the change does not begin, because JetStream has rejected it.
	startTimeout = 3 * time.Second
	holdPoll     = 25 * time.Millisecond
)

// hold is the message on HoldSubject. One without subjects ends the hold with its ID.
type hold struct {
	ID       string   `json:"id"`
	Subjects []string `json:"subjects"`
}

// Holds is the set of subjects whose publishes must wait on this node. It is safe for concurrent use.
type Holds struct {
	mu     sync.Mutex // serializes updates
	active atomic.Pointer[map[string][]string]
}

// Serve handles a message on HoldSubject.
func (h *Holds) Serve(m *nats.Msg) {
	var msg hold
	if json.Unmarshal(m.Data, &msg) == nil {
		h.apply(msg)
		_ = m.Respond(nil) // fails only if the connection is closed
	}
}

func (h *Holds) apply(msg hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := map[string][]string{}
	if prev := h.active.Load(); prev != nil {
		maps.Copy(next, *prev)
	}

	next[msg.ID] = msg.Subjects
	if len(msg.Subjects) > 0 {
		time.AfterFunc(maxHold, func() { h.apply(hold{ID: msg.ID}) })
	}
	maps.DeleteFunc(next, func(_ string, subjects []string) bool { return len(subjects) == 0 })
	if len(next) == 0 {
		h.active.Store(nil)
	} else {
		h.active.Store(&next)
	}
}

// Covers reports whether publishes to a subject must wait. It may have wildcards.
func (h *Holds) Covers(subject []byte) bool {
	active := h.active.Load()
	if active == nil {
		return false
	}
	for _, held := range *active {
		if slices.ContainsFunc(held, func(pattern string) bool { return server.SubjectsCollide(pattern, string(subject)) }) {
			return true
		}
	}
	return false
}

// Wait blocks while Covers is true, unless done is closed.
func (h *Holds) Wait(done <-chan struct{}, subject []byte) {
	for h.Covers(subject) && sleep.Unless(done, holdPoll) {
	}
}

// BeforeRaise prepares an update that gives a stream several replicas. If it has only one, BeforeRaise holds
// its publishes and waits for those under way. Send the update then, and call release. Unless the update is
// known to have failed, that waits until the stream writes through its log. The error says that the hold is
// incomplete; release is valid regardless.
func (h *Holds) BeforeRaise(ctx context.Context, srv *Server, stream string) (release func(failed bool), err error) {
	info, err := infoOf(ctx, srv, stream)
	if err != nil || info.Config.Replicas > 1 || info.Config.Storage != server.FileStorage {
		return func(bool) {}, err
	}

	msg := hold{ID: rand.Text(), Subjects: info.Config.Subjects}
	if info.Config.Mirror != nil || len(info.Config.Sources) > 0 {
		msg.Subjects = []string{">"} // the server fills it from other streams
	}
	deadline := time.Now().Add(maxHold)
	err = announce(srv, msg)
	if err == nil {
		err = awaitQuiet(ctx, srv, info)
	}

	return func(failed bool) {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		if !failed {
			awaitLog(ctx, srv, stream)
		}
		h.apply(hold{ID: msg.ID})
		_ = announce(srv, hold{ID: msg.ID}) // a node that misses it waits for maxHold
	}, err
}

var errNotHeld = errors.New("not all nodes hold the stream's publishes; one may run an earlier release")

func announce(srv *Server, msg hold) error {
	data, _ := json.Marshal(msg) // strings always encode
	responses, err := srv.AskAll(HoldSubject, data, requestTimeout)
	if err == nil && len(responses) <= srv.NumRemotes() {
		return errNotHeld
	}
	return err
}

// awaitQuiet waits until a stream stores no more messages. One that another stream republishes into may
// never be quiet; it is left to the snapshots.
func awaitQuiet(ctx context.Context, srv *Server, prev *server.StreamInfo) error {
	for start := time.Now(); time.Since(start) < startTimeout && sleep.For(ctx, 2*holdPoll); {
		info, err := infoOf(ctx, srv, prev.Config.Name)
		if err != nil || info.State.LastSeq == prev.State.LastSeq {
			return err
		}
		prev = info
	}
	return ctx.Err()
}

// awaitLog waits until a stream writes through its log. nats-server assigns the new replicas only after that.
func awaitLog(ctx context.Context, srv *Server, stream string) {
	for start := time.Now(); sleep.For(ctx, holdPoll); {
		info, err := infoOf(ctx, srv, stream)
		if err == nil && (len(info.Cluster.Replicas) > 0 && info.Cluster.Leader != "" || info.Config.Replicas == 1 && time.Since(start) > startTimeout) {
			return
		}
	}
}

// setReplicas changes the replica count of a stream.
func (h *Holds) setReplicas(ctx context.Context, srv *Server, stream string, count int) error {
	release, failed := func(bool) {}, true
	defer func() { release(failed) }()
	if count > 1 {
		var err error
		if release, err = h.BeforeRaise(ctx, srv, stream); err != nil {
			return err
		}
	}

	info, err := infoOf(ctx, srv, stream) // as late as possible, since the update overwrites all settings
	if err != nil {
		return err
	}
	info.Config.Replicas = count

	ctx, cancel := context.WithTimeout(ctx, maxHold)
	defer cancel()
	err = srv.API.Call(ctx, "STREAM.UPDATE."+stream, &info.Config, nil)
	_, failed = errors.AsType[*server.ApiError](err)
	return err
}

func infoOf(ctx context.Context, srv *Server, stream string) (*server.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	info := &server.StreamInfo{Cluster: &server.ClusterInfo{}}
	return info, srv.API.Call(ctx, "STREAM.INFO."+stream, nil, info)
}
