package api

import (
	"time"

	"nekoq/numgen/idgen"
	"nekoq/services/errs"
)

// Layout returns the bit layout of IDs of kind k with these options. k must not be [idgen.Format].
func (o Options) Layout(k idgen.Kind, element uint32) (idgen.Layout, error) {
	l := idgen.Layout{Kind: k, Element: element}
	if k != idgen.Snowflake {
		return l, nil
	}

	l = idgen.DefaultSnowflake()
	if o.Epoch != "" {
		t, err := time.Parse(time.RFC3339, o.Epoch)
		if err != nil {
			return l, errs.Invalid("epoch", o.Epoch, "an RFC 3339 time, such as 2018-03-21T13:30:00Z")
		}
		l.Epoch = t.UnixMilli()
	}

	for _, f := range []struct {
		name string
		bits int
		dst  *uint
	}{{"time_bits", o.TimeBits, &l.TimeBits}, {"worker_bits", o.WorkerBits, &l.WorkerBits}, {"sequence_bits", o.SequenceBits, &l.SlotBits}} {
		if f.bits < 0 || f.bits > 63 {
			return l, errs.Invalid(f.name, f.bits, "a number of bits")
		}
		if f.bits > 0 {
			*f.dst = uint(f.bits)
		}
	}
	return l, nil
}

// Behind returns the kind of the generator's underlying numbers: the kind that a format generator
// formats, and otherwise the generator's own kind.
func (g *Generator) Behind() idgen.Kind { return idgen.Behind(g.Kind, g.Options.Of) }
