package raftnode

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/piggyback"
	"nekoq/internal/sleep"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
)

// A follower sends a command with a ticket in a call of its own, because the leader responds to a forwarded batch
// as a whole. The response is one outcome, as in forward.go.

// heldCommand is the request of MethodPiggyback.
type heldCommand struct {
	id      uint64 // the request of MethodEndWait
	key     string
	maxWait uint64 // milliseconds
	applied uint64 // the follower's last applied index
	batch   []byte // one command
}

func (h *heldCommand) Fields(c *record.Codec) {
	c.Uint(&h.id)
	c.String(&h.key)
	c.Uint(&h.maxWait)
	c.Uint(&h.applied)
	c.Bytes(&h.batch)
}

// piggyback has the leader hold cmd as its ticket says. It returns errNotAccepted if the command must go the usual way.
func (n *Node) piggyback(ctx context.Context, cmd *command.Command, ticket *piggyback.Ticket) (res replica.Result, err error) {
	applied, _ := n.machine.Applied()
	if n.leader.current() == n.id {
		res, err = n.piggybackAsLeader(ctx, cmd, ticket, applied)
	} else {
		res, err = n.forwardPiggyback(ctx, cmd, ticket, applied)
	}

	if err == nil {
		n.m.piggybacked.WithLabelValues(strconv.FormatBool(ticket.IsOptional())).Inc()
	}
	if errors.Is(err, errNotAccepted) && ticket.IsOptional() {
		return res, piggyback.ErrWithdrawn
	}
	return res, err
}

func (n *Node) piggybackAsLeader(ctx context.Context, cmd *command.Command, ticket *piggyback.Ticket, applied uint64) (replica.Result, error) {
	if _, serving := n.leader.serving(); !serving || n.checkWritable() != nil {
		return replica.Result{}, errNotAccepted
	}
	return n.queue.Piggyback(ctx, cmd, ticket, applied)
}

func (n *Node) forwardPiggyback(ctx context.Context, cmd *command.Command, ticket *piggyback.Ticket, applied uint64) (replica.Result, error) {
	leader, epoch := n.leader.epoch()
	if leader == "" || leader == n.id || n.Storage() != nil {
		return replica.Result{}, errNotAccepted
	}

	ctx, cancel := context.WithTimeout(ctx, n.cfg.LeaderPatience)
	defer cancel()
	defer context.AfterFunc(epoch, cancel)() // as in callLeader

	held := heldCommand{
		id: rand.Uint64(), key: ticket.Key, maxWait: uint64(max(time.Until(ticket.Deadline).Milliseconds(), 0)), applied: applied,
		batch: command.AppendBatch(nil, []command.Command{*cmd}),
	}
	defer ticket.OnEnd(func() { n.endWait(ctx, leader, held.id) })()

	n.m.forwarded.Inc()
	resp, err := n.peers.Call(ctx, leader, MethodPiggyback, record.Encode(&held))
	if err != nil {
		return replica.Result{}, classifyCallError(err)
	}

	res, err := onlyOutcome(resp)
	if applyErr := n.awaitLocalApply(res.Index); err == nil && applyErr != nil {
		return replica.Result{}, applyErr
	}
	return res, err
}

// endWait asks the leader to end the wait of a command, until ctx ends. One request could overtake the command.
func (n *Node) endWait(ctx context.Context, leader string, id uint64) {
	delay := backoff.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}
	for {
		found, err := n.peers.Call(ctx, leader, MethodEndWait, record.AppendUints(nil, id))
		if (err == nil && len(found) > 0) || !sleep.For(ctx, delay.Next()) {
			return
		}
	}
}

// servePiggyback handles MethodPiggyback on the leader.
func (n *Node) servePiggyback(ctx context.Context, req, dst []byte) ([]byte, error) {
	held, err := record.Decode[heldCommand](bytes.Clone(req))
	var cmds []command.Command
	if err == nil {
		cmds, err = parseCommands(held.batch)
	}
	if err != nil || len(cmds) != 1 {
		return nil, errs.New(errs.ProtocolViolation, "a forwarded command cannot be decoded").Wrap(err)
	}
	if err := n.checkVersion(ctx, &cmds[0]); err != nil {
		return appendOutcome(dst, replica.Result{}, err), nil
	}

	ticket := piggyback.After(held.key, record.Duration(held.maxWait))
	n.tickets.Store(held.id, ticket)
	defer n.tickets.Delete(held.id)
	defer n.pipelines.expectCommit(callingNode(ctx))()

	// A follower that dies withdraws its optional commands. Its others were accepted, and must not be lost for waiting.
	if !ticket.IsOptional() {
		ctx = context.WithoutCancel(ctx)
	}
	res, err := n.piggybackAsLeader(ctx, &cmds[0], ticket, held.applied)
	return appendOutcome(dst, res, err), nil
}

// serveEndWait handles MethodEndWait. The response is empty if this node does not have the command.
func (n *Node) serveEndWait(_ context.Context, req, dst []byte) ([]byte, error) {
	r := record.NewReader(req)
	ticket, found := n.tickets.Load(r.Uint())
	if !found {
		return dst, nil
	}

	ticket.(*piggyback.Ticket).End()
	return append(dst, 1), nil
}

// onlyOutcome decodes the leader's response to a single command.
func onlyOutcome(resp []byte) (replica.Result, error) {
	r := outcomeReader{record.NewReader(resp)}
	res, err := r.next()
	if r.Failed() || r.Len() > 0 {
		return replica.Result{}, group.Unknown(errors.New("the leader's response to a command cannot be decoded"))
	}
	return res, err
}
