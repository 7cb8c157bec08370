package errs

import "fmt"

// Damage reports that stored bytes cannot be decoded: a command in the log, a row of the state file, or a
// cached result. It is deliberately not an *Error. An applier that returns a Damage stops its own node,
// whereas an *Error rejects the command on every node. From converts it to Corrupt for clients.
type Damage struct {
	What string // the damaged item, such as "table.Area"
	Why  string
}

// Damaged returns a Damage with a formatted reason.
func Damaged(what, format string, args ...any) *Damage {
	return &Damage{What: what, Why: fmt.Sprintf(format, args...)}
}

func (d *Damage) Error() string { return d.What + " cannot be read: " + d.Why }
