package raftnode

import (
	"context"
	"time"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// ServeForwarded handles cmds as a batch from a follower, and reports the outcomes in the response.
func (n *Node) ServeForwarded(ctx context.Context, cmds []command.Command, report func(replica.Result, error)) error {
	response, err := n.serveForward(ctx, command.AppendBatch(nil, cmds), nil)
	for r := (outcomeReader{record.NewReader(response)}); r.Len() > 0; {
		report(r.next())
	}
	return err
}

// ConfirmsWith reports whether a read index request from caller needs no round.
func (n *Node) ConfirmsWith(caller string, term uint64) bool {
	_, ok := n.confirmWithCaller(caller, term)
	return ok
}

// LastContact returns when this follower last received a request from its leader.
func (n *Node) LastContact() time.Time { return n.raft.Load().LastContact() }
