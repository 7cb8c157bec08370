package replicas

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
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
	// startTimeout ends a hold if the change does not begin.
	startTimeout = 3 * time.Second
	holdMargin   = time.Second
	holdPoll     = 25 * time.Millisecond
)

// hold is the message on HoldSubject. One without subjects ends the hold with its ID.
type hold struct {
	ID       string   `json:"id"`
	Subjects []string `json:"subjects"`
}

// Holds is the set of subjects whose publishes must wait on this node. It is safe for concurrent use.
type Holds struct {
	mu      sync.Mutex // serializes updates
	active  atomic.Pointer[map[string][]string]
	updates sync.Map // *clientUpdate → nil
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

// HoldAll holds all publishes on this node until release is called, and waits for those under way.
func (h *Holds) HoldAll(ctx context.Context) (release func()) {
	id := rand.Text()
	h.apply(hold{ID: id, Subjects: []string{">"}})
	sleep.For(ctx, holdMargin)
	return func() { h.apply(hold{ID: id}) }
}

// HoldStreams holds the publishes to all streams with file storage, on all nodes, for a time of up to maxHold.
func (h *Holds) HoldStreams(srv *Server, duration time.Duration) {
	msg := hold{ID: rand.Text()}
	for _, copies := range takeSurvey(srv).copies {
		if config := copies[0].Config; config.Storage == server.FileStorage {
			msg.Subjects = append(msg.Subjects, config.Subjects...)
		}
	}

	_ = announce(srv, msg) // a node that misses it goes on publishing, as does a stream's source
	time.AfterFunc(duration, func() {
		h.apply(hold{ID: msg.ID})
		_ = announce(srv, hold{ID: msg.ID}) // a node that misses it waits for maxHold
	})
}

// beforeRaise prepares an update that gives a stream count replicas. If it has only one, beforeRaise holds
// its publishes and waits for those under way. Send the update then, and call release. Unless the update is
// known to have failed, that waits until the stream writes through its log, and has a snapshot of all before.
// The error says that the hold is incomplete; release is valid regardless. all may be nil.
func (h *Holds) beforeRaise(ctx context.Context, srv *Server, all *survey, stream string, count int) (release func(failed bool), err error) {
	info, err := infoOf(ctx, srv, stream)
	if err != nil || count <= info.Config.Replicas {
		return func(bool) {}, err
	}
	if err := renewSnapshot(ctx, srv, info); err != nil {
		return func(bool) {}, err
	}
	if err := SuspendInterest(ctx, srv, info.Config); err != nil || info.Config.Replicas > 1 || info.Config.Storage != server.FileStorage {
		return func(bool) {}, err
	}

	if all == nil {
		all = takeSurvey(srv)
	}
	msg := hold{ID: rand.Text(), Subjects: all.inputsOf(&info.Config)}
	if err = announce(srv, msg); err == nil {
		err = awaitQuiet(ctx, srv, info)
	}

	sent := time.Now()
	end := func() {
		h.apply(hold{ID: msg.ID})
		_ = announce(srv, hold{ID: msg.ID}) // a node that misses it waits for maxHold
	}
	return func(failed bool) {
		defer end()
		if failed {
			return
		}

		// A work queue usually spends a fixed time on its consumers first. Its publishes may go on meanwhile.
		if info.Config.Retention == server.WorkQueuePolicy && info.State.Consumers > 0 && !awaitLog(ctx, srv, stream, holdMargin) {
			end()
			msg.ID = rand.Text()
			if !sleep.For(ctx, time.Until(sent.Add(natsserver.ConsumerWait-holdMargin))) || announce(srv, msg) != nil {
				return
			}
		}
		if awaitLog(ctx, srv, stream, maxHold) && err == nil {
			ctx, cancel := context.WithTimeout(ctx, startTimeout)
			defer cancel()
			_ = secure(ctx, srv, stream, 0) // otherwise the leader's next round takes the snapshot
		}
	}, err
}

// inputsOf returns the subjects whose publishes can reach a stream, also through streams that republish them.
func (s *survey) inputsOf(stream *server.StreamConfig) (subjects []string) {
	inputs := []*server.StreamConfig{stream}
	for _, copies := range s.copies {
		if copies[0].Config.RePublish != nil {
			inputs = append(inputs, copies[0].Config)
		}
	}

	for _, c := range inputs {
		if c.Mirror != nil || len(c.Sources) > 0 {
			return []string{">"} // the server fills it from other streams
		}
		subjects = append(subjects, c.Subjects...)
	}
	return subjects
}

// clientUpdate is a client's request for which a hold lasts.
type clientUpdate struct {
	stream, body string
	cancel       context.CancelFunc
}

// BeforeUpdate is beforeRaise for a client's request, which the caller passes on afterwards.
func (h *Holds) BeforeUpdate(ctx context.Context, srv *Server, stream string, count int, body string) error {
	ctx, cancel := context.WithCancel(ctx)
	release, err := h.beforeRaise(ctx, srv, nil, stream, count)
	u := &clientUpdate{stream, body, cancel}
	h.updates.Store(u, nil)

	go func() {
		defer cancel()
		defer h.updates.Delete(u)
		release(false /* failed */)
	}()
	return err
}

// Rejected ends the holds for a request that JetStream has rejected. The request may include its headers.
func (h *Holds) Rejected(stream, request string) {
	for key := range h.updates.Range {
		if u := key.(*clientUpdate); u.stream == stream && strings.Contains(request, u.body) {
			u.cancel()
		}
	}
}

var errNotHeld = errors.New("not all nodes hold the stream's publishes")

func announce(srv *Server, msg hold) error {
	data, _ := json.Marshal(msg) // strings always encode
	responses, err := srv.AskAll(HoldSubject, data, requestTimeout)
	if err == nil && len(responses) <= srv.NumRemotes() {
		return errNotHeld
	}
	return err
}

// awaitQuiet waits until a stream stores no more messages. One that the server itself writes to, with
// advisories or schedules, may never be quiet; it is left to the snapshot.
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

// awaitLog waits until a stream writes through its log, or its change has evidently not begun. It returns
// false after the timeout. nats-server turns to the meta leader and to new replicas only after that switch.
func awaitLog(ctx context.Context, srv *Server, stream string, timeout time.Duration) bool {
	for start := time.Now(); time.Since(start) < timeout && sleep.For(ctx, holdPoll); {
		info, err := infoOf(ctx, srv, stream)
		if err != nil {
			continue
		}

		c := info.Cluster
		asksMeta := c.Desired != nil && c.Desired.Status != nil && c.Desired.Status.Type == server.MigrationStatusMeta
		usesLog := c.Leader != "" && (asksMeta || len(c.Replicas) > 0)
		hasNotBegun := info.Config.Replicas == 1 && time.Since(start) > startTimeout
		if usesLog || hasNotBegun {
			return true
		}
	}
	return false
}
