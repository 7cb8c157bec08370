package custody

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/services/console"
)

// A clock that was ahead leaves a run of messages with times in the future. nats-server expires messages and forgets
// their IDs in order, so the run holds up all later ones. Only the user can decide to delete it.

// maxFutureNotices limits the notices of a node. If its clock is behind, all streams have such a run.
const maxFutureNotices = 20

// stamp is the message with the latest time that was seen at the end of a stream. Later messages hide it from the
// stream's state.
type stamp struct {
	Sequence uint64
	Time     time.Time
	IsGone   bool `json:",omitempty"` // and so is the run that it ended
}

// futureRun is a range of messages from the future, with the times of the first and the last.
type futureRun struct {
	first, last  uint64
	since, until time.Time
}

func (w *ClockWatch) noteStamps(streams []server.StreamDetail) {
	for i := range streams {
		name, state := streams[i].Name, &streams[i].State
		latest := w.stamps[name]
		isObsolete := latest.IsGone && state.LastSeq != latest.Sequence
		if state.Msgs > 0 && (isObsolete || state.LastTime.After(latest.Time)) {
			w.stamps[name] = stamp{Sequence: state.LastSeq, Time: state.LastTime}
		}
	}
}

// searchFuture finds the messages with times after limit, and updates the notices.
func (w *ClockWatch) searchFuture(ctx context.Context, current *embedded.Instance, streams []server.StreamDetail, limit time.Time) {
	srv := current.Server
	future := map[string]futureRun{}
	isLocal := map[string]bool{}
	var notices []console.Notice
	for i := range streams {
		stream := &streams[i]
		isLocal[stream.Name] = true
		run, found := w.runOf(ctx, current, stream, limit)
		if !found {
			continue
		}
		future[stream.Name] = run

		// A new leader of a consumer counts the wait from the time of the message.
		restartAckWaits(current, stream.Name, func(p natsserver.Pending) bool {
			return p.Sequence >= run.first && p.Since.After(run.since.Add(-time.Second)) && !p.Since.After(run.until)
		})

		leads := !srv.JetStreamIsClustered() || stream.Cluster.Leader == srv.Name()
		if leads && len(notices) < maxFutureNotices {
			notices = append(notices, w.noticeOf(stream.Config, run))
		}
	}
	w.notices.Store(&notices)

	// A starting server may have yet to load a stream, so a stamp stays while it could matter.
	maps.DeleteFunc(w.stamps, func(name string, s stamp) bool { return !isLocal[name] && (s.IsGone || !s.Time.After(limit)) })
	if len(future) != len(w.future) {
		w.saveStamps()
	}
	w.future = future
}

// runOf returns a stream's run of messages after limit. If the stream does not respond, that is the previous result.
func (w *ClockWatch) runOf(ctx context.Context, current *embedded.Instance, stream *server.StreamDetail, limit time.Time) (run futureRun, found bool) {
	name, state := stream.Name, &stream.State
	latest := w.stamps[name]
	known := latest.Sequence
	switch {
	case state.Msgs > 0 && state.FirstTime.After(limit):
		known = state.FirstSeq
	case state.Msgs > 0 && state.LastTime.After(limit) && state.LastSeq != latest.Sequence:
		known = state.LastSeq
	case latest.IsGone || !latest.Time.After(limit):
		return run, false
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	previous, wasFound := w.future[name]
	search := futureSearch{next: messagesOf(ctx, natsserver.Over(current.Conn), name), limit: limit}
	run, found, err := search.around(known, state)
	if err != nil {
		w.deps.Logger.Debug("nats: cannot search a stream for messages from the future", "stream", name, "error", err)
		return previous, wasFound
	}

	if !found {
		latest.IsGone = true
		w.stamps[name] = latest
	}
	if !found && wasFound && hasTimers(stream.Config) {
		w.lateTimers[name] = true // the run has held up the expiry
	}
	return run, found
}

// futureSearch bisects a stream by sequence. JetStream's search by time assumes that the times are in order.
type futureSearch struct {
	next  func(from uint64) (*server.StoredMsg, error) // the first message from a sequence on, or nil
	limit time.Time                                    // later times are in the future
}

func messagesOf(ctx context.Context, api natsserver.Requester, stream string) func(uint64) (*server.StoredMsg, error) {
	return func(from uint64) (*server.StoredMsg, error) {
		var resp server.JSApiMsgGetResponse
		err := api.Call(ctx, "STREAM.MSG.GET."+stream, server.JSApiMsgGetRequest{Seq: from, NextFor: ">"}, &resp)
		if server.IsNatsErr(err, server.JSNoMessageFoundErr) {
			return nil, nil
		}
		return resp.Message, err
	}
}

// around returns what is left of the run that had the sequence known.
func (s futureSearch) around(known uint64, state *server.StreamState) (run futureRun, found bool, _ error) {
	start, err := s.bisect(max(state.FirstSeq, 1), known, func(m *server.StoredMsg) bool { return m.Sequence > known || m.Time.After(s.limit) })
	if err != nil {
		return run, false, err
	}
	first, err := s.next(start)
	if err != nil || first == nil || !first.Time.After(s.limit) {
		return run, false, err
	}

	run = futureRun{first: first.Sequence, last: first.Sequence, since: first.Time, until: first.Time}
	_, err = s.bisect(first.Sequence+1, state.LastSeq+1, func(m *server.StoredMsg) bool {
		if !m.Time.After(s.limit) {
			return true
		}
		run.last = max(run.last, m.Sequence)
		run.until = later(run.until, m.Time)
		return false
	})
	return run, err == nil, err
}

// bisect returns the lowest sequence below high whose next message is missing or has reached a point, or else high.
func (s futureSearch) bisect(low, high uint64, hasReached func(*server.StoredMsg) bool) (uint64, error) {
	for low < high {
		middle := low + (high-low)/2
		m, err := s.next(middle)
		if err != nil {
			return 0, err
		}

		if m == nil || hasReached(m) {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low, nil
}

func (w *ClockWatch) noticeOf(config *server.StreamConfig, run futureRun) console.Notice {
	effect := "Until then, reads from a start time may be wrong, and the duplicate window may not end"
	if config.MaxAge > 0 || config.AllowMsgTTL {
		effect = "They expire late, and so may all later messages. " + effect
	}
	remedy := "If the clock is right, wait until then, or delete these messages; in a bucket, purge their keys and write them again. " +
		"If they have message IDs, then restart the stream's nodes one at a time"
	if config.AllowMsgSchedules {
		remedy += ". Publish the stream's repeating schedules again"
	}

	return console.Notice{
		Code:     "streams_future_messages",
		Severity: console.Warn,
		Subject:  "stream " + config.Name,
		Link:     console.Link("cluster", w.deps.NodeID+"/log"),
		Source:   streamsSource,
		Text: fmt.Sprintf("Messages %d to %d of stream %s were stored by a clock that was ahead, with times up to %s. %s",
			run.first, run.last, config.Name, run.until.UTC().Format(time.RFC3339), effect),
		Remedy: remedy + " (docs/reference/clocks.md)",
	}
}

// Rule reports the messages from the future in the streams that this node leads.
func (w *ClockWatch) Rule() console.Rule {
	return console.Rule{Code: "streams_future_messages", Judge: func(context.Context) []console.Notice {
		if notices := w.notices.Load(); notices != nil {
			return append([]console.Notice(nil), *notices...)
		}
		return nil
	}}
}
