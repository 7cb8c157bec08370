package etcd

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"nekoq/internal/leader"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
	"nekoq/services/replica"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// invalidWatchID is the watch ID in the response to a rejected watch, and in a progress notification for
// the whole stream.
const invalidWatchID = -1

// The reasons for rejecting a watch, in etcd's wording.
const (
	reasonEmptyRange = "mvcc: watcher range is empty"
	reasonDuplicate  = "mvcc: duplicate watch ID provided on the WatchStream"
)

// watchStream is one Watch stream, which carries any number of watches. mu guards the watches and
// serializes sends, so that a watch's events always come after its "created" response and before its
// "canceled" response.
type watchStream struct {
	listener     *Door
	stream       pb.Watch_WatchServer
	ctx          context.Context
	cancelStream context.CancelCauseFunc
	caller       access // identified when the first watch is created
	identified   bool
	set          *warehouse.Watches

	mu      clock.Mutex
	watches map[int64]*watchState
	nextID  int64
	// progressPending holds the watches that have yet to report for the stream's current progress
	// request, and is nil if there is no such request. progressRev is the lowest revision reported so
	// far.
	progressPending map[int64]struct{}
	progressRev     uint64
	progressQueued  int // progress requests that arrived during the current one
}

// watchState holds the options and state of one watch.
type watchState struct {
	key, end          []byte
	start             int64  // the requested start revision
	authRevision      uint64 // the auth revision at which the watch was last authorized
	fragment          bool
	progressNotify    bool // the client wants periodic progress notifications
	idle              bool // no event since the last tick of progressLoop
	progressRequested bool // a periodic notification is outstanding
}

// Watch implements etcd's Watch.
func (s *Door) Watch(stream pb.Watch_WatchServer) error {
	s.metrics.streams.Inc()
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(rpctypes.ErrGRPCStopped) })()
	if err := s.requireLeader(ctx, cancel); err != nil {
		return err
	}

	if err := s.admitWork(ctx); err != nil {
		return err
	}

	w := &watchStream{listener: s, stream: stream, ctx: ctx, cancelStream: cancel, set: s.store.NewWatches(), watches: map[int64]*watchState{}}
	defer w.closeAll()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)

	wg.Go(func() { cancel(w.sendLoop()) })
	wg.Go(func() { w.progressLoop() })
	wg.Go(func() { leader.Every(ctx, s.clock, requestTimeout, w.endIfUnauthenticated) })
	recvErr := make(chan error, 1)
	go func() { // not in wg: Recv may block until Watch has returned
		if err := w.receiveLoop(); !errors.Is(err, io.EOF) {
			recvErr <- err // on io.EOF the client has only stopped sending, and still gets events
		}
	}()

	select {
	case err := <-recvErr:
		return w.streamError(err)
	case <-ctx.Done():
		return w.streamError(context.Cause(ctx))
	}
}

// endIfUnauthenticated ends a stream without watches whose client could not create one.
func (w *watchStream) endIfUnauthenticated() {
	w.mu.Lock()
	unused := len(w.watches) == 0 && w.caller.user == ""
	w.mu.Unlock()
	if unused && isDenied(w.listener.requireLogin(w.ctx)) {
		w.cancelStream(rpctypes.ErrGRPCUserEmpty)
	}
}

// closeAll ends all watches.
func (w *watchStream) closeAll() {
	w.set.Close()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listener.metrics.watches.Sub(float64(len(w.watches)))
	clear(w.watches)
}

// streamError converts err to the status with which the stream ends.
func (w *watchStream) streamError(err error) error {
	if err == nil {
		return nil
	}
	ctxErr := w.stream.Context().Err()
	if errors.Is(ctxErr, context.DeadlineExceeded) {
		return status.FromContextError(ctxErr).Err()
	}
	if ctxErr != nil || errors.Is(err, context.Canceled) {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return grpcError(context.Background(), err)
}

func (w *watchStream) receiveLoop() error {
	for {
		req, err := w.stream.Recv()
		if err != nil {
			return err
		}

		switch r := req.RequestUnion.(type) {
		case *pb.WatchRequest_CreateRequest:
			if r.CreateRequest != nil {
				err = w.create(r.CreateRequest)
			}
		case *pb.WatchRequest_CancelRequest:
			if r.CancelRequest != nil {
				err = w.cancel(r.CancelRequest.WatchId)
			}
		case *pb.WatchRequest_ProgressRequest:
			if r.ProgressRequest != nil {
				w.requestProgress()
			}
		}
		if err != nil {
			return err
		}
	}
}

// create starts a watch and confirms it. A rejected watch gets a "canceled" response; a returned error
// ends the whole stream.
func (w *watchStream) create(r *pb.WatchCreateRequest) error {
	if len(r.Key) == 0 {
		r.Key = []byte{0} // the smallest key
	}
	users, usersErr := w.authForCreate() // before locking: a call to the leader must not delay events

	w.mu.Lock()
	defer w.mu.Unlock()

	if err := w.listener.checkToken(&w.caller); err != nil {
		return err
	}

	// Read the header's revision before the watch starts, so that a client that resumes from it misses nothing.
	h, err := w.listener.currentHeader(w.ctx)
	if err != nil {
		return err
	}

	rev, reason := w.checkAccess(r, users, usersErr)
	if reason == "" {
		reason = w.checkRangeAndID(r)
	}
	if reason != "" {
		return w.reject(h, reason)
	}

	from, err := w.set.Add(withUser(w.ctx, w.caller.user), r.WatchId, watchRequest(r))
	if err != nil {
		if w.ctx.Err() != nil {
			return context.Cause(w.ctx)
		}
		reason := grpcError(w.ctx, err).Error()
		if errs.Has(err, errs.TooManyRequests) {
			reason += ": " + errs.From(err).Message // names the user who has the most watches
		}
		return w.reject(h, reason)
	}

	if r.StartRevision == 0 { // the client expects every event after the header's revision
		h = w.listener.header(from)
	}
	w.listener.metrics.watches.Inc()
	w.watches[r.WatchId] = &watchState{
		key:            r.Key,
		end:            r.RangeEnd,
		start:          r.StartRevision,
		authRevision:   rev,
		fragment:       r.Fragment,
		progressNotify: r.ProgressNotify,
		idle:           true,
	}
	if w.progressPending != nil { // the client applies the pending progress response to this watch too
		w.progressPending[r.WatchId] = struct{}{}
		w.set.Progress(r.WatchId)
	}
	return w.stream.Send(&pb.WatchResponse{Header: h, WatchId: r.WatchId, Created: true})
}

// reject responds to a create request that starts no watch.
func (w *watchStream) reject(h *pb.ResponseHeader, reason string) error {
	return w.stream.Send(&pb.WatchResponse{Header: h, WatchId: invalidWatchID, Created: true, Canceled: true, CancelReason: reason})
}

// authForCreate returns the users and roles for authorizing a new watch. The read is linearizable if
// authentication is enabled.
func (w *watchStream) authForCreate() (*accesstable.Directory, error) {
	if users := w.listener.localAuth(); !users.Enabled {
		return users, nil
	}
	return w.listener.linearizableAuth(w.ctx)
}

// checkAccess authorizes a new watch; users and err are the results of authForCreate. It returns the auth
// revision that it checked, or the reason for rejecting the watch. The range is checked as the client
// sent it, so an open-ended watch needs an open-ended permission.
func (w *watchStream) checkAccess(r *pb.WatchCreateRequest, users *accesstable.Directory, err error) (rev uint64, reason string) {
	if r.StartRevision < 0 {
		return 0, rpctypes.ErrCompacted.Error()
	}
	if err != nil {
		return 0, err.Error()
	}

	// A stream may outlive a login, so its first watch fixes the caller's identity.
	acc := w.caller.refreshed(users, w.listener.clock.Now())
	if !w.identified || (users.Enabled && acc.user == "") {
		if acc, err = w.listener.identify(w.ctx, users); err != nil {
			return 0, err.Error()
		}
		w.caller, w.identified = acc, true
		w.listener.cancelWhenDenied(w.ctx, acc, w.cancelStream, w.endDenied)
	}

	acc.markFinal(w.ctx, w.listener)
	if err = acc.requireOnKeys(auth.Watch, r.Key, r.RangeEnd); err == nil {
		err = w.listener.authorizeKeys(w.ctx, acc.user, auth.Watch, r.Key, r.RangeEnd)
	}
	if err != nil {
		return 0, err.Error()
	}
	return users.Revision, ""
}

// checkRangeAndID returns the reason why the range or the watch ID is invalid, or "". If r.WatchId is 0,
// it assigns an unused ID.
func (w *watchStream) checkRangeAndID(r *pb.WatchCreateRequest) string {
	openEnded := len(r.RangeEnd) == 1 && r.RangeEnd[0] == 0
	if len(r.RangeEnd) > 0 && !openEnded && bytes.Compare(r.Key, r.RangeEnd) >= 0 {
		return reasonEmptyRange
	}

	if r.WatchId != 0 {
		if _, taken := w.watches[r.WatchId]; taken {
			return reasonDuplicate
		}
		return ""
	}
	for {
		_, taken := w.watches[w.nextID]
		r.WatchId = w.nextID
		w.nextID++
		if !taken {
			return ""
		}
	}
}

func watchRequest(r *pb.WatchCreateRequest) *api.WatchRequest {
	out := &api.WatchRequest{Start: r.Key, Prev: r.PrevKv, Now: r.StartRevision == 0, From: uint64(r.StartRevision)}
	switch {
	case len(r.RangeEnd) == 0:
		out.Exact = true
	case len(r.RangeEnd) == 1 && r.RangeEnd[0] == 0: // no upper bound
	default:
		out.End = r.RangeEnd
	}

	// The smallest key means no lower bound.
	if bytes.Equal(out.Start, []byte{0}) && !out.Exact {
		out.Start = nil
	}

	out.NoPut = slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT)
	out.NoDelete = slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE)
	return out
}

func (w *watchStream) cancel(id int64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.endWatch(id, nil)
}

// requestProgress handles a client's progress request by asking every watch for its revision. The
// response is sent after the last watch has reported, so it never overtakes an event that it covers.
func (w *watchStream) requestProgress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.progressPending != nil {
		w.progressQueued++
		return
	}
	w.startProgress()
}

func (w *watchStream) startProgress() {
	if len(w.watches) == 0 {
		return
	}
	w.progressPending, w.progressRev = make(map[int64]struct{}, len(w.watches)), ^uint64(0)
	for id := range w.watches {
		w.progressPending[id] = struct{}{}
		w.set.Progress(id)
	}
}

// recordProgress records a watch's revision for the current progress request, and responds to the client
// after the last watch. rev is 0 for a watch that has ended. The caller holds w.mu.
func (w *watchStream) recordProgress(id int64, rev uint64) error {
	if _, pending := w.progressPending[id]; !pending {
		return nil
	}
	delete(w.progressPending, id)
	if rev > 0 {
		w.progressRev = min(w.progressRev, rev)
	}
	if len(w.progressPending) > 0 {
		return nil
	}

	rev, w.progressPending = w.progressRev, nil
	if rev != ^uint64(0) {
		if err := w.stream.Send(&pb.WatchResponse{Header: w.listener.header(rev), WatchId: invalidWatchID}); err != nil {
			return err
		}
	}

	// One more round serves all requests that arrived during this one.
	if w.progressQueued > 0 {
		w.progressQueued = 0
		w.startProgress()
	}
	return nil
}

// sendLoop sends the events and progress of all watches until the stream ends.
func (w *watchStream) sendLoop() error {
	w.set.OnIdle(func() { grpcserver.Flush(w.stream) })
	for {
		step, err := w.set.Next(w.ctx)
		if err != nil {
			if w.ctx.Err() != nil {
				return context.Cause(w.ctx)
			}
			return err
		}
		if err := w.send(&step); err != nil {
			return err
		}
	}
}

func (w *watchStream) send(step *warehouse.Step) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	watch, ok := w.watches[step.ID]
	if !ok {
		return nil
	}
	if err := w.listener.checkToken(&w.caller); err != nil {
		return err
	}

	if step.Err != nil {
		return w.endWatch(step.ID, step.Err)
	}
	if len(step.Batch.Events) == 0 {
		return w.forwardProgress(step.ID, watch, step.Batch.Revision)
	}

	if denied := w.reauthorize(watch); denied != nil {
		return w.endWatch(step.ID, denied)
	}

	watch.idle = false
	w.listener.metrics.events.Add(float64(len(step.Batch.Events)))
	out := &pb.WatchResponse{Header: w.listener.header(step.Batch.Revision), WatchId: step.ID, Events: eventsToProto(step.Batch.Events)}
	if watch.fragment {
		return w.sendFragments(out)
	}
	return grpcserver.SendHeld(w.stream, out)
}

// endDenied ends the watches that the caller may no longer have.
func (w *watchStream) endDenied(access) (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, watch := range w.watches {
		if denied := w.reauthorize(watch); denied != nil && err == nil {
			err = w.endWatch(id, denied)
		}
	}
	return err
}

// reauthorize checks a watch again if users or roles have changed. The caller holds w.mu.
func (w *watchStream) reauthorize(watch *watchState) error {
	users := w.listener.localAuth()
	if users.Revision == watch.authRevision && users.Enabled == w.caller.authEnabled {
		return nil
	}
	acc := w.caller.refreshed(users, w.listener.clock.Now())
	acc.markFinal(w.ctx, w.listener)
	if err := acc.requireOnKeys(auth.Watch, watch.key, watch.end); err != nil {
		return status.Error(status.Code(rpctypes.ErrGRPCPermissionDenied), rpctypes.ErrorDesc(err))
	}
	watch.authRevision, w.caller = users.Revision, acc
	return nil
}

// endWatch cancels a watch because of err, or at the client's request if err is nil, and notifies the client.
// The caller holds w.mu.
func (w *watchStream) endWatch(id int64, err error) error {
	watch, ok := w.watches[id]
	if !ok {
		return nil
	}
	delete(w.watches, id)
	w.set.Remove(id)
	w.listener.metrics.watches.Dec()

	h, herr := w.listener.currentHeader(w.ctx)
	if herr != nil {
		return herr
	}

	out := &pb.WatchResponse{Header: h, WatchId: id, Canceled: true}
	if rev, ok := api.CompactRevision(err); ok {
		// Clients watch again from this revision, and an imported one can be read but not watched.
		if out.CompactRevision = int64(rev); out.CompactRevision == watch.start {
			out.CompactRevision++
		}
	} else if errs.Has(err, errs.Compacted) {
		out.CompactRevision = h.Revision
	} else if err != nil {
		out.CancelReason = grpcError(w.ctx, err).Error()
	}
	if serr := w.stream.Send(out); serr != nil {
		return serr
	}
	return w.recordProgress(id, 0)
}

// forwardProgress sends a watch's periodic notification if one is outstanding, and records rev for the
// stream's progress request. The caller holds w.mu.
func (w *watchStream) forwardProgress(id int64, watch *watchState, rev uint64) error {
	if watch.progressRequested {
		watch.progressRequested = false
		if err := w.stream.Send(&pb.WatchResponse{Header: w.listener.header(rev), WatchId: id}); err != nil {
			return err
		}
	}
	return w.recordProgress(id, rev)
}

// progressLoop periodically requests the progress of idle watches that set progress_notify. The interval
// has up to 10% jitter, so that streams that were opened together drift apart.
func (w *watchStream) progressLoop() {
	d := w.listener.cfg.WatchProgressInterval
	leader.Every(w.ctx, w.listener.clock, d+rand.N(max(d/10, time.Millisecond)), func() {
		if replica.LagOf(w.ctx, w.listener.deps.Replica).Behind {
			return // a notification would claim that nothing has changed
		}

		w.mu.Lock()
		for id, watch := range w.watches {
			if watch.progressNotify && watch.idle && !watch.progressRequested {
				watch.progressRequested = true
				w.set.Progress(id)
			}
			watch.idle = true
		}
		w.mu.Unlock()
	})
}

// sendFragments sends a response, split into fragments if it exceeds the request size limit.
func (w *watchStream) sendFragments(out *pb.WatchResponse) error {
	limit := int(w.listener.cfg.MaxRequestBytes + grpcOverhead)
	if len(out.Events) < 2 || proto.Size(out) < limit {
		return w.stream.Send(out)
	}

	rest := out.Events
	for len(rest) > 0 {
		n, size := 0, 64 // allow for the header
		for n < len(rest) {
			size += proto.Size(rest[n]) + 8
			if n > 0 && size >= limit {
				break
			}
			n++
		}

		part := &pb.WatchResponse{Header: out.Header, WatchId: out.WatchId, Events: rest[:n:n], Fragment: n < len(rest)}
		if err := w.stream.Send(part); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// eventsToProto converts events to etcd's type, and allocates the structs in one block.
func eventsToProto(in []api.Event) []*mvccpb.Event {
	type eventWithKV struct {
		event mvccpb.Event
		kv    mvccpb.KeyValue
	}

	block := make([]eventWithKV, len(in))
	out := make([]*mvccpb.Event, len(in))
	for i := range in {
		p, e := &block[i], &in[i]
		p.event.Kv = &p.kv
		if e.Kind == api.EventDelete {
			p.event.Type = mvccpb.Event_DELETE
			p.kv.Key, p.kv.ModRevision = e.KV.Key, int64(e.KV.ModRevision)
		} else {
			fillKeyValue(&p.kv, &e.KV)
		}
		if e.Prev != nil {
			p.event.PrevKv = keyValue(e.Prev)
		}
		out[i] = &p.event
	}
	return out
}
