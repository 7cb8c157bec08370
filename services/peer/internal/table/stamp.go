package table

import "math"

// Stamp detects a stale copy of a data directory. A node renews its stamp at each start and then hourly,
// first in the directory and then in the member table. So the directory knows the table's stamp, unless
// it was replaced by an older copy.
//
// The upper 32 bits are a counter and the lower 32 are random, so two copies of a directory continue with
// the same count but different stamps.
type Stamp uint64

// Stamps holds a data directory's current and previous stamp. The table has the previous one until the
// current one is replicated.
type Stamps struct {
	Current  Stamp `json:"present"`
	Previous Stamp `json:"before"`
}

// UnknownStamps stands for a node that has not sent its stamps. It is never considered stale.
var UnknownStamps = Stamps{Previous: math.MaxUint64}

// Renew returns the stamps after a renewal with the given random number.
func (s Stamps) Renew(random uint32) Stamps {
	return Stamps{Current: (s.Current>>32+1)<<32 | Stamp(random), Previous: s.Current}
}

// MayRenew reports whether the stamp may be renewed, which requires that the table has the current one.
// The first stamp is an exception, since the node may have stopped before replicating it: it is renewed
// once anyway, and remains known as the previous stamp.
func (s Stamps) MayRenew(inTable Stamp) bool {
	return inTable == s.Current || (inTable == 0 && s.Previous == 0)
}

// IsStale reports whether the data directory never had the table's stamp, and is therefore stale. A stamp
// older than both only means that the table lags.
func (s Stamps) IsStale(inTable Stamp) bool {
	return inTable != s.Current && inTable != s.Previous && inTable>>32 >= s.Previous>>32
}
