package table

import (
	"time"

	"nekoq/pipelines/api"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Failure keeps a task from running on any runtime. It is zero if there is none.
type Failure struct {
	Reason     string
	NeedsReset bool
	Time       time.Time
}

// Fields is the stored form.
func (f *Failure) Fields(c *record.Codec) {
	c.String(&f.Reason)
	c.Bool(&f.NeedsReset)
	c.Time(&f.Time)
}

// Failed reports whether the task waits for a user.
func (t *Task) Failed() bool { return t.Failure.Reason != "" }

// retry ends a failure that a user may have fixed.
func (t *Task) retry() {
	if !t.Failure.NeedsReset {
		t.Failure = Failure{}
	}
}

func (e *Entry) retry() {
	for i := range e.Tasks {
		e.Tasks[i].retry()
	}
}

// Fail stores the failure of a task.
type Fail api.FailRequest

// Fields is the stored form.
func (f *Fail) Fields(c *record.Codec) {
	leaseFields(c, &f.Lease)
	c.Uint(&f.Revision)
	c.String(&f.Reason)
	c.Bool(&f.NeedsReset)
}

func applyFail(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	f, err := record.Decode[Fail](cmd.Payload)
	if err != nil {
		return nil, err
	}
	t, err := Leased(tx, &f.Lease)
	if err != nil || t.Complete || t.Failure.NeedsReset {
		return nil, err
	}
	e, err := Get(tx, f.Pipeline)
	if err != nil || !f.NeedsReset && e.Revision != f.Revision { // the newer definition may be the fix
		return nil, err
	}

	t.Failure = Failure{Reason: f.Reason, NeedsReset: f.NeedsReset, Time: time.Unix(0, tx.Time())}
	tx.Put(Tasks, taskKey(f.Pipeline, uint8(f.Index)), record.Encode(&t))
	tx.Emit(Topic, []byte(f.Pipeline), false)
	return nil, nil
}
