package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
	"nekoq/services/wire"
)

// A forwarded frame is a batch of commands as in a log entry (their times are
// ignored). The answer has one outcome a command, in order:
//
//	byte 0: index, revision (uvarint), changed (byte), length, data
//	byte 1: an error: index (uvarint, 0 for none), code, message, number of details, each of four strings
//	byte 2: not taken; nothing was sent
//
// An answer that is too large for a frame is announced in its place; see answers.
//
// Strings and data have a uvarint length.
const (
	outcomeOK byte = iota
	outcomeError
	outcomeNotTaken
)

// forwardSlots is how many frames of commands are on their way to the leader at
// the same time; while all are, the next ones fill up.
const forwardSlots = 4

// runForward sends what waits to the leader, many commands in one call.
func (n *Node) runForward() {
	var (
		taker group.Taker
		batch []*group.Proposal
		frame []byte
		ok    bool
	)
	for {
		batch, frame, ok = taker.Take(n.forward, batch, func() int64 { return 0 })
		if !ok {
			return
		}

		n.m.forwarded.Add(float64(len(batch)))

		leader, answer, err := n.callLeader(MethodForward, frame)
		switch {
		case err == nil:
			if answer, err = n.fetchWholeAnswer(leader, answer); err == nil {
				err = finishAll(batch, answer, n.awaitAnswered)
			}
		case len(batch) == 1 && len(frame) > command.MaxBatchBytes && errs.Has(err, errs.TooLarge):
			// A command too large for a call; answers are small.
		default:
			err = callError(err)
		}

		if err != nil {
			for _, p := range batch {
				p.Finish(replica.Result{}, err)
			}
		}
	}
}

// awaitAnswered waits until this node has applied the entry of an answer that the leader
// gave. Who gets the answer from this node then finds what it tells in every later read
// here, a stale one too. The entry is committed, so only the way to this node can fail;
// that ends as outcome_unknown, and a caller with a session is sent on by itself.
func (n *Node) awaitAnswered(index uint64) error {
	if err := n.waitForState(n.life, index); err != nil {
		return group.Unknown(fmt.Errorf("node %s has not applied entry %d, on which the leader's response is based: %w", n.id, index, err))
	}
	return nil
}

// callLeader calls the leader as this node knows it. The call ends when another
// node becomes leader: the old one may be frozen.
func (n *Node) callLeader(m wire.Method, req []byte) (id string, answer []byte, err error) {
	id, epoch := n.leader.epoch()
	if id == "" || id == n.id {
		return "", nil, errNotTaken
	}

	ctx, cancel := context.WithTimeout(epoch, n.cfg.LeaderPatience)
	defer cancel()
	answer, err = n.peers.Call(ctx, id, m, req)
	return id, answer, err
}

// callError sorts the failures of a call into those that sent nothing and those
// that may have.
func callError(err error) error {
	switch errs.CodeOf(err) {
	case errs.Unavailable, errs.NoLeader, errs.ShuttingDown, errs.TooManyRequests, errs.Unimplemented, errs.NotFound:
		return errNotTaken
	}
	if errors.Is(err, errNotTaken) {
		return errNotTaken
	}
	return group.Unknown(err)
}

// forwardEssential sends a command alone, past the leader's reserve of disk space. Its
// answer does not wait until this node, which may have no space itself, has applied it.
func (n *Node) forwardEssential(ctx context.Context, cmd *command.Command) (replica.Result, error) {
	id, epoch := n.leader.epoch()
	if id == "" || id == n.id {
		return replica.Result{}, errNotTaken
	}

	ctx, cancel := context.WithTimeout(ctx, n.cfg.LeaderPatience)
	defer cancel()
	defer context.AfterFunc(epoch, cancel)() // as in callLeader

	answer, err := n.peers.Call(ctx, id, MethodForwardEssential, command.AppendBatch(nil, []command.Command{*cmd}))
	if err != nil {
		return replica.Result{}, callError(err)
	}
	if answer, err = n.fetchWholeAnswer(id, answer); err != nil {
		return replica.Result{}, err
	}

	r := outcomeReader{record.NewReader(answer)}
	res, err := r.next()
	if r.Failed() || r.Len() > 0 {
		return replica.Result{}, group.Unknown(errors.New("the leader's response to an essential command cannot be decoded"))
	}
	return res, err
}

// serveForward is MethodForward on the leader. It never forwards further.
func (n *Node) serveForward(ctx context.Context, req, dst []byte) ([]byte, error) {
	return n.serveCommands(ctx, req, dst, n.writable)
}

// serveForwardEssential is MethodForwardEssential on the leader.
func (n *Node) serveForwardEssential(ctx context.Context, req, dst []byte) ([]byte, error) {
	return n.serveCommands(ctx, req, dst, n.machine.Storage)
}

// serveCommands carries a forwarded batch out; full says why nothing may be written.
func (n *Node) serveCommands(ctx context.Context, req, dst []byte, full func() error) ([]byte, error) {
	if err := n.usable(); err != nil {
		return nil, err
	}

	var cmds []command.Command
	err := command.ParseBatch(bytes.Clone(req), func(c *command.Command) error {
		cmds = append(cmds, *c)
		return nil
	})
	if err != nil {
		return nil, errs.New(errs.ProtocolViolation, "a forwarded batch cannot be decoded").Wrap(err)
	}

	if n.leader.current() != n.id {
		return nil, errs.New(errs.NoLeader, "node %s is not the leader", n.id)
	}
	if err := full(); err != nil {
		for range cmds {
			dst = appendOutcome(dst, replica.Result{}, err)
		}
		return dst, nil
	}

	before := len(dst)
	n.proposeForwarded(ctx, cmds, func(res replica.Result, err error) {
		dst = appendOutcome(dst, res, err)
	})
	n.fsm.hints.release(0) // the follower responds once it has applied them

	// What is too large for a frame stays here to be fetched.
	if size := len(dst) - before; size <= answerPart {
		return dst, nil
	} else if size > maxAnswer {
		return nil, group.Unknown(fmt.Errorf("the responses are too large: %d bytes in total", size))
	}
	return n.answers.keepForFetching(bytes.Clone(dst[before:]), dst[:before]), nil
}

func appendOutcome(dst []byte, res replica.Result, err error) []byte {
	switch {
	case err == nil:
		dst = append(dst, outcomeOK)
		dst = binary.AppendUvarint(dst, res.Index)
		dst = binary.AppendUvarint(dst, res.Revision)
		changed := byte(0)
		if res.Changed {
			changed = 1
		}
		return appendBytes(append(dst, changed), res.Data)
	case errors.Is(err, errNotTaken):
		return append(dst, outcomeNotTaken)
	}

	e := errs.From(err)
	dst = binary.AppendUvarint(append(dst, outcomeError), res.Index)
	dst = appendBytes(dst, e.Code)
	dst = appendBytes(dst, e.Message)
	dst = binary.AppendUvarint(dst, uint64(len(e.Details)))
	for _, d := range e.Details {
		for _, s := range []string{d.Field, d.Value, d.Limit, d.Help} {
			dst = appendBytes(dst, s)
		}
	}

	return dst
}

func appendBytes[T ~string | ~[]byte](dst []byte, s T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// finishAll answers the batch from the leader's answer, once await has returned for the
// last entry of it. A refusal is final whether await fails or not. On an error nothing
// has been answered.
func finishAll(batch []*group.Proposal, answer []byte, await func(index uint64) error) error {
	type outcome struct {
		res replica.Result
		err error
	}

	outs := make([]outcome, len(batch))
	r := outcomeReader{record.NewReader(answer)}
	last := uint64(0)
	for i := range outs {
		outs[i].res, outs[i].err = r.next()
		last = max(last, outs[i].res.Index)
	}
	if r.Failed() || r.Len() > 0 {
		return group.Unknown(fmt.Errorf("the leader's response to %d commands cannot be decoded", len(batch)))
	}

	late := await(last)

	for i, p := range batch {
		if late != nil && outs[i].err == nil {
			outs[i] = outcome{err: late}
		}
		p.Finish(outs[i].res, outs[i].err)
	}
	return nil
}

type outcomeReader struct{ record.Reader }

func (r *outcomeReader) next() (replica.Result, error) {
	switch r.Byte() {
	case outcomeOK:
		res := replica.Result{Index: r.Uint(), Revision: r.Uint(), Changed: r.Byte() == 1}
		if data := r.Bytes(); len(data) > 0 {
			res.Data = bytes.Clone(data)
		}
		return res, nil
	case outcomeNotTaken:
		return replica.Result{}, errNotTaken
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
