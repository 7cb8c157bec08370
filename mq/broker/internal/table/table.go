// Package table holds the replicated inventory of JetStream streams, and its deterministic applier. JetStream
// forgets a stream together with its last replica; the inventory is how the cluster notices that.
package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The table and the command are numbered within the ranges of mq.
const (
	Inventory  state.TableID = 0x17e // stream name → Stream
	KindRecord command.Kind  = 0x50f0
)

// Stream is what the supervisor last saw of a stream.
type Stream struct {
	Created int64 // Unix nanoseconds, or 0 if unknown; distinguishes a later stream with the same name
	// Store is the cluster's ID, marked while JetStream is standalone. It changes when all streams are copied,
	// by a restore, a recovery or the move into a cluster.
	Store    string
	Servers  []string // the NATS servers of its replicas, sorted
	Sequence uint64   // a lower bound of its last sequence
	// Keep is the replica count that the supervisor restores, or 0 if the count is the user's choice.
	Keep int
	Lost int64 // when its messages were found to be lost, in Unix nanoseconds, or 0
	// IsLog says that it stores an event log. Its row outlasts the topic by a moment, but nothing is lost with it then.
	IsLog bool
}

// Fields defines the stored encoding.
func (s *Stream) Fields(c *record.Codec) {
	fixedFields(c, s)
	if c.More(s.IsLog) {
		c.Bool(&s.IsLog)
	}
}

// fixedFields are those that a row has within Changes, where it cannot grow.
func fixedFields(c *record.Codec, s *Stream) {
	c.Int(&s.Created)
	c.String(&s.Store)
	record.List(c, &s.Servers, (*record.Codec).String)
	c.Uint(&s.Sequence)
	record.Int(c, &s.Keep)
	c.Int(&s.Lost)
}

// Changes is the payload of KindRecord. A nil row removes its stream from the inventory.
type Changes struct{ Rows map[string]*Stream }

// Fields defines the stored encoding.
func (p *Changes) Fields(c *record.Codec) {
	record.Map(c, &p.Rows, func(c *record.Codec, row **Stream) { record.Optional(c, row, fixedFields) })

	var logs []string
	for _, name := range record.SortedKeys(nil, p.Rows) {
		if row := p.Rows[name]; row != nil && row.IsLog {
			logs = append(logs, name)
		}
	}
	if !c.Since(clusterversion.EventLogRows, len(logs) > 0) {
		return
	}

	record.List(c, &logs, (*record.Codec).String)
	for _, name := range logs {
		if row := p.Rows[name]; row != nil && !c.Writing() {
			row.IsLog = true
		}
	}
}

// Register declares the table and the applier.
func Register(reg *state.Registry) {
	reg.Table(Inventory, "mq.stream_inventory")
	reg.Handle(KindRecord, "mq_record_streams", clusterversion.StreamRecords, statetable.Decoded(applyRecord))
	state.Payload[Changes](reg, KindRecord)
	reg.Essential(KindRecord) // it also records the deletion of a stream
	reg.Unaudited("it records what the supervisor observed", KindRecord)
	reg.Quiet(KindRecord)
}

func applyRecord(tx *state.Tx, p Changes) ([]byte, error) {
	for _, name := range record.SortedKeys(nil, p.Rows) {
		if row := p.Rows[name]; row != nil {
			tx.Put(Inventory, []byte(name), record.Encode(row))
		} else {
			tx.Delete(Inventory, []byte(name))
		}
	}
	return nil, nil
}

// Read returns the whole inventory.
func Read(r state.Reader) (rows map[string]Stream, err error) {
	rows = map[string]Stream{}
	r.Scan(Inventory, nil, nil, func(name, row []byte) bool {
		rows[string(name)], err = record.Decode[Stream](row)
		return err == nil
	})
	return rows, err
}

// IsLost reports whether the inventory has recorded the loss of a stream.
func IsLost(r state.Reader, name string) bool {
	stored, exists := r.Get(Inventory, []byte(name))
	if !exists {
		return false
	}
	row, err := record.Decode[Stream](stored)
	return err == nil && row.Lost != 0
}
