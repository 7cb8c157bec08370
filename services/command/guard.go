package command

import (
	"encoding/binary"
	"math"

	"nekoq/services/record"
)

// Guard is a precondition of a command. The applier of Kind evaluates Condition when the command is
// applied, and rejects the command if it does not hold. That ensures that an earlier check, such as a
// listener's permission check, is still valid when the command takes effect.
type Guard struct {
	Kind      Kind
	Condition []byte
}

// Over returns c wrapped in the guard. A nil guard returns c unchanged.
func (g *Guard) Over(c Command) Command {
	if g == nil {
		return c
	}
	b := make([]byte, 0, 2*binary.MaxVarintLen32+len(g.Condition)+len(c.Payload))
	b = record.AppendUints(record.AppendBytes(b, g.Condition), uint64(c.Kind))
	c.Kind, c.Payload = g.Kind, append(b, c.Payload...)
	return c
}

// Guarded decodes a payload built by Over. The returned slices point into payload.
func Guarded(payload []byte) (condition []byte, kind Kind, inner []byte, err error) {
	r := record.NewReader(payload)
	condition = r.Bytes()
	k := r.Uint()
	if k == 0 || k > math.MaxUint16 {
		r.Fail("invalid command kind")
	}
	inner = r.Rest()
	return condition, Kind(k), inner, r.Err("a guarded command")
}
