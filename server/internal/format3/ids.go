package format3

import (
	"encoding/binary"
	"time"

	"nekoq/services/record"
)

// generator is the row of an ID generator. Its JSON tags describe the old encoding, and Fields the new encoding.
type generator struct {
	Name        string `json:"name"`
	Kind        string `json:"kind"`
	Element     uint32 `json:"element"`
	Description string `json:"description"`
	Options     struct {
		Epoch        string `json:"epoch"`
		TimeBits     int64  `json:"time_bits"`
		WorkerBits   int64  `json:"worker_bits"`
		SequenceBits int64  `json:"sequence_bits"`
		Start        int64  `json:"start,string"`
		MinStep      int64  `json:"min_step"`
		MaxStep      int64  `json:"max_step"`
		Template     string `json:"template"`
		TimeZone     string `json:"time_zone"`
		Reset        string `json:"reset"`
		Of           string `json:"of"`
	} `json:"options"`
	CreatedRevision uint64    `json:"created_revision"`
	UpdatedRevision uint64    `json:"updated_revision"`
	Created         time.Time `json:"created"`
}

func (g *generator) Fields(c *record.Codec) {
	c.String(&g.Name)
	c.String(&g.Kind)
	c.String(&g.Description)
	record.Uint(c, &g.Element)

	o := &g.Options
	c.String(&o.Epoch)
	c.Int(&o.TimeBits)
	c.Int(&o.WorkerBits)
	c.Int(&o.SequenceBits)
	c.Int(&o.Start)
	c.Int(&o.MinStep)
	c.Int(&o.MaxStep)
	c.String(&o.Template)
	c.String(&o.TimeZone)
	c.String(&o.Reset)
	c.String(&o.Of)

	c.Uint(&g.CreatedRevision)
	c.Uint(&g.UpdatedRevision)
	c.Time(&g.Created)
}

// worker is the row of a worker number. Its high-water time keeps time-based IDs from repeating.
type worker struct {
	Token     uint64 `json:"t"`
	Holder    string `json:"h"`
	Ephemeral bool   `json:"e"`
	Floor     int64  `json:"f"`
	High      int64  `json:"w"`
	Expires   int64  `json:"x"`
}

func (w *worker) Fields(c *record.Codec) {
	c.Uint(&w.Token)
	c.String(&w.Holder)
	c.Bool(&w.Ephemeral)
	c.Int(&w.Floor)
	c.Int(&w.High)
	c.Int(&w.Expires)
}

// convertSegmentHolder re-encodes the last of six varints, a time, as a signed varint.
func convertSegmentHolder(value []byte) ([]byte, error) {
	r := record.NewReader(value)
	skipVarints(&r, 5)
	head := len(value) - r.Len()
	leased := int64(r.Uint())

	return binary.AppendVarint(value[:head:head], leased), r.Err("a segment holder")
}
