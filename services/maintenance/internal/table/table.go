// Package table holds the replicated list of nodes in maintenance, and its deterministic applier. Only
// package maintenance imports it.
package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The table and the command are numbered within the ranges of services/peer.
const (
	Nodes   state.TableID = 28 // node ID → Node
	KindSet command.Kind  = 0x0180

	Topic = watch.Topic(Nodes) // an event's key is the node ID
)

// Node is the row of a node in maintenance.
type Node struct {
	Joined uint64 // store revision of the join; distinguishes a later node with the same ID
	Since  int64  // Unix nanoseconds
	Actor  string
	Reason string
}

// Fields defines the stored encoding.
func (n *Node) Fields(c *record.Codec) {
	c.Uint(&n.Joined)
	c.Int(&n.Since)
	c.String(&n.Actor)
	c.String(&n.Reason)
}

// Set is the payload of KindSet, which turns a node's maintenance mode on or off.
type Set struct {
	ID     string
	Joined uint64
	On     bool
	Reason string
}

// Fields defines the stored encoding.
func (s *Set) Fields(c *record.Codec) {
	c.String(&s.ID)
	c.Uint(&s.Joined)
	c.Bool(&s.On)
	c.String(&s.Reason)
}

// Register declares the table and the applier.
func Register(reg *state.Registry) {
	reg.Table(Nodes, "maintenance")
	reg.Handle(KindSet, "maintenance_set", 1, statetable.WithCommand(applySet))
	reg.Audited(KindSet)
	reg.Essential(KindSet)
	reg.OnRestored(clearNodes)
}

func applySet(tx *state.Tx, cmd *command.Command, p Set) ([]byte, error) {
	prev, active, err := Get(tx, p.ID, p.Joined)
	if err != nil || (active == p.On && prev.Reason == p.Reason) {
		return nil, err
	}

	action := "maintenance off"
	if p.On {
		action = "maintenance on"
	}
	tx.Note(state.Note{Kind: "system", Name: []byte("member/" + p.ID), Action: action, Detail: p.Reason})
	if !p.On {
		tx.Delete(Nodes, []byte(p.ID))
	} else {
		next := Node{Joined: p.Joined, Since: tx.Time(), Actor: cmd.Actor, Reason: p.Reason}
		if active {
			next.Since = prev.Since
		}
		tx.Put(Nodes, []byte(p.ID), record.Encode(&next))
	}
	tx.Emit(Topic, []byte(p.ID), nil)
	return nil, nil
}

// clearNodes empties the table after a restore, because the restored state runs on different nodes.
func clearNodes(tx *state.Tx, _ *state.Restoration) error {
	statetable.DeleteRange(tx, Nodes, nil, nil)
	return nil
}

// Get returns the row of node id, and reports whether that node is in maintenance. A row with another
// join revision belongs to an earlier node and does not apply.
func Get(r state.Reader, id string, joined uint64) (n Node, active bool, err error) {
	n, ok, err := statetable.Read[Node](r, Nodes, []byte(id))
	return n, ok && n.Joined == joined, err
}
