package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Limit is a row of Limits: a named concurrency limit. Max is the maximum number of concurrent runs, and
// Running the current number.
type Limit struct {
	Name        string
	Max         uint64
	Running     uint64
	Description string
	Stamp       Stamp

	dirty bool
}

// Fields defines the stored encoding.
func (l *Limit) Fields(c *record.Codec) {
	c.String(&l.Name)
	c.Uint(&l.Max)
	c.Uint(&l.Running)
	c.String(&l.Description)
	l.Stamp.Fields(c)
}

// applySetLimit creates or updates a limit. An existing limit keeps its count; a new one counts only runs
// that are dispatched from now on.
func applySetLimit(tx *state.Tx, cmd *command.Command, p Limit) ([]byte, error) {
	old, _, err := statetable.Read[Limit](tx, Limits, []byte(p.Name))
	if err != nil {
		return nil, err
	}
	p.Running = old.Running
	p.Stamp = stampOf(tx, cmd)
	row := putNamed(tx, Limits, "limit", p.Name, &p)
	emitFreed(tx, p.Name)
	tx.Emit(TopicWork, []byte{0}, nil)
	return row, nil
}

func applyDeleteLimit(tx *state.Tx, p Named) ([]byte, error) {
	result, err := deleteNamed(tx, Limits, "limit", p.Name)
	if err == nil {
		emitFreed(tx, p.Name)
	}
	return result, err
}
