package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"nekoq/internal/piggyback"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
	"nekoq/services/wire"
)

// A forwarded request is a batch of commands, encoded like a log entry; their timestamps are ignored. The
// response has one outcome for each command, in order, and each outcome begins with a tag:
//
//	0 (success): index, revision (uvarint), changed (byte), data
//	1 (error): index (uvarint, 0 if none), code, message, number of details, four strings per detail
//	2 (not accepted): no fields; the command did not reach the log
//
// Strings and data are prefixed with a uvarint length. See outcomeChunked for responses that exceed one frame.
const (
	outcomeOK byte = iota
	outcomeError
	outcomeNotAccepted
)

// maxForwardsInFlight limits the concurrent batches to the leader. At the limit, commands accumulate for
// the next batch.
const maxForwardsInFlight = 4

// runForward sends queued commands to the leader in batches until the queue is closed.
func (n *Node) runForward() {
	for {
		batch := n.forward.Take(func() int64 { return 0 })
		if batch == nil {
			return
		}

		n.m.forwarded.Add(float64(batch.Len()))

		leader, resp, err := n.callLeader(MethodForward, batch.Data)
		switch {
		case err == nil:
			if resp, err = n.fetchFullResponse(leader, resp); err == nil {
				err = finishAll(batch, resp, n.awaitLocalApply)
			}
		case batch.Len() == 1 && len(batch.Data) > command.MaxBatchBytes && errs.Has(err, errs.TooLarge):
			// The command itself exceeds the frame limit, since large responses are chunked. Keep the error.
		default:
			err = classifyCallError(err)
		}

		if err != nil {
			batch.Fail(err)
		}
	}
}

// awaitLocalApply waits until this node has applied the entry that produced the leader's response, so
// that the client can read its write here, even with a stale read. The entry is committed, so only its
// replication to this node can fail. That yields outcome_unknown, and a command with a session is then
// retried automatically.
func (n *Node) awaitLocalApply(index uint64) error {
	if err := n.waitForState(n.ctx, index); err != nil {
		return group.Unknown(fmt.Errorf("node %s has not applied entry %d, on which the leader's response is based: %w", n.id, index, err))
	}
	return nil
}

// callLeader calls the node that this node believes to be the leader. The call is canceled when a new
// leader is known, because the old one may be frozen.
func (n *Node) callLeader(m wire.Method, req []byte) (id string, resp []byte, err error) {
	id, epoch := n.leader.epoch()
	if id == "" || id == n.id {
		return "", nil, errNotAccepted
	}

	ctx, cancel := context.WithTimeout(epoch, n.cfg.LeaderPatience)
	defer cancel()
	resp, err = n.peers.Call(ctx, id, m, req)
	return id, resp, err
}

// classifyCallError returns errNotAccepted if the failed call certainly proposed nothing, and
// outcome_unknown otherwise.
func classifyCallError(err error) error {
	switch errs.CodeOf(err) {
	case errs.Unavailable, errs.NoLeader, errs.ShuttingDown, errs.TooManyRequests, errs.Unimplemented, errs.NotFound:
		return errNotAccepted
	}
	if errors.Is(err, errNotAccepted) {
		return errNotAccepted
	}
	return group.Unknown(err)
}

// forwardEssential forwards a single command that may use the leader's disk reserve. It does not wait for
// this node to apply the command, because this node's disk may be full too.
func (n *Node) forwardEssential(ctx context.Context, cmd *command.Command) (replica.Result, error) {
	id, epoch := n.leader.epoch()
	if id == "" || id == n.id {
		return replica.Result{}, errNotAccepted
	}

	ctx, cancel := context.WithTimeout(ctx, n.cfg.LeaderPatience)
	defer cancel()
	defer context.AfterFunc(epoch, cancel)() // as in callLeader

	resp, err := n.peers.Call(ctx, id, MethodForwardEssential, command.AppendBatch(nil, []command.Command{*cmd}))
	if err != nil {
		return replica.Result{}, classifyCallError(err)
	}
	if resp, err = n.fetchFullResponse(id, resp); err != nil {
		return replica.Result{}, err
	}
	return onlyOutcome(resp)
}

// serveForward handles MethodForward on the leader. It never forwards commands again.
func (n *Node) serveForward(ctx context.Context, req, dst []byte) ([]byte, error) {
	var releases []func()
	defer func() {
		for _, release := range releases {
			release()
		}
	}()

	return n.serveCommands(ctx, req, dst, func(cmd *command.Command) error {
		release, err := n.space.Reserve(cmd)
		releases = append(releases, release)
		return err
	})
}

// serveForwardEssential handles MethodForwardEssential on the leader.
func (n *Node) serveForwardEssential(ctx context.Context, req, dst []byte) ([]byte, error) {
	return n.serveCommands(ctx, req, dst, func(*command.Command) error { return nil })
}

// serveCommands proposes a forwarded batch and appends the outcomes to dst. A command for which admit
// returns an error fails with it, and the others go on.
func (n *Node) serveCommands(ctx context.Context, req, dst []byte, admit func(*command.Command) error) ([]byte, error) {
	if err := n.checkRunning(); err != nil {
		return nil, err
	}

	cmds, err := parseCommands(bytes.Clone(req))
	if err != nil {
		return nil, errs.New(errs.ProtocolViolation, "a forwarded batch cannot be decoded").Wrap(err)
	}

	if n.leader.current() != n.id {
		return nil, errs.New(errs.NoLeader, "node %s is not the leader", n.id)
	}
	if err := n.machine.Storage(); err != nil {
		for range cmds {
			dst = appendOutcome(dst, replica.Result{}, err)
		}
		return dst, nil
	}

	defer n.pipelines.expectCommit(callingNode(ctx))()

	check := func(cmd *command.Command) error {
		if err := n.checkVersion(ctx, cmd); err != nil {
			return err
		}
		return admit(cmd)
	}

	start := len(dst)
	proposeForwarded(ctx, n.queue, cmds, check, func(res replica.Result, err error) {
		dst = appendOutcome(dst, res, err)
	})

	// Store a large response for the follower to fetch in chunks.
	if size := len(dst) - start; size <= responseChunkBytes {
		return dst, nil
	} else if size > maxResponseBytes {
		return nil, group.Unknown(fmt.Errorf("the responses are too large: %d bytes in total", size))
	}
	return n.responses.put(bytes.Clone(dst[start:]), dst[:start]), nil
}

// parseCommands decodes a batch. The commands refer to its memory.
func parseCommands(batch []byte) (cmds []command.Command, err error) {
	err = command.ParseBatch(batch, func(c *command.Command) error {
		cmds = append(cmds, *c)
		return nil
	})
	return cmds, err
}

// proposeForwarded proposes the commands that pass check, and reports the outcomes of all in order.
func proposeForwarded(
	ctx context.Context, queue *group.Queue, cmds []command.Command, check func(*command.Command) error, report func(replica.Result, error),
) {
	first := 0
	for i := range cmds {
		if err := check(&cmds[i]); err != nil {
			queue.DoAll(ctx, cmds[first:i], report)
			report(replica.Result{}, err)
			first = i + 1
		}
	}
	queue.DoAll(ctx, cmds[first:], report)
}

func appendOutcome(dst []byte, res replica.Result, err error) []byte {
	switch {
	case err == nil:
		dst = append(dst, outcomeOK)
		dst = binary.AppendUvarint(dst, res.Index)
		dst = binary.AppendUvarint(dst, res.Revision)
		dst = record.AppendBool(dst, res.Changed)
		return record.AppendBytes(dst, res.Data)
	case errors.Is(err, errNotAccepted), errors.Is(err, piggyback.ErrWithdrawn):
		return append(dst, outcomeNotAccepted)
	}

	e := errs.From(err)
	dst = binary.AppendUvarint(append(dst, outcomeError), res.Index)
	dst = record.AppendBytes(dst, e.Code)
	dst = record.AppendBytes(dst, e.Message)
	dst = binary.AppendUvarint(dst, uint64(len(e.Details)))
	for _, d := range e.Details {
		for _, s := range []string{d.Field, d.Value, d.Limit, d.Help} {
			dst = record.AppendBytes(dst, s)
		}
	}

	return dst
}

// finishAll decodes the leader's response, calls await with the highest index in it, and finishes each
// proposal. An error from await replaces successful outcomes only; rejections are final. If finishAll
// returns an error, it has finished no proposal.
func finishAll(batch *group.Batch, resp []byte, await func(index uint64) error) error {
	outs := make([]group.Outcome, batch.Len())
	r := outcomeReader{record.NewReader(resp)}
	last := uint64(0)
	for i := range outs {
		outs[i].Result, outs[i].Err = r.next()
		last = max(last, outs[i].Result.Index)
	}
	if r.Failed() || r.Len() > 0 {
		return group.Unknown(fmt.Errorf("the leader's response to %d commands cannot be decoded", batch.Len()))
	}

	if err := await(last); err != nil {
		for i := range outs {
			if outs[i].Err == nil {
				outs[i] = group.Outcome{Err: err}
			}
		}
	}

	batch.Finish(outs)
	return nil
}

// outcomeReader decodes the outcomes that appendOutcome wrote.
type outcomeReader struct{ record.Reader }

func (r *outcomeReader) next() (replica.Result, error) {
	switch r.Byte() {
	case outcomeOK:
		res := replica.Result{Index: r.Uint(), Revision: r.Uint(), Changed: r.Byte() == 1}
		if data := r.Bytes(); len(data) > 0 {
			res.Data = bytes.Clone(data)
		}
		return res, nil
	case outcomeNotAccepted:
		return replica.Result{}, errNotAccepted
	case outcomeError:
		res := replica.Result{Index: r.Uint()}
		e := &errs.Error{Code: errs.Code(r.Bytes()), Message: string(r.Bytes())}
		for range r.Count() {
			e.Details = append(e.Details, errs.Detail{
				Field: string(r.Bytes()), Value: string(r.Bytes()), Limit: string(r.Bytes()), Help: string(r.Bytes()),
			})
		}
		return res, e
	}

	r.Fail("an unknown outcome")
	return replica.Result{}, nil
}
