package table

import (
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Failure keeps a task from running on any runtime. It is zero if there is none.
type Failure struct {
	Reason     string
	NeedsReset bool
	Time       time.Time
	Record     api.BadRecord // zero unless a bad record is the cause
}

// Fields is the stored form.
func (f *Failure) Fields(c *record.Codec) {
	c.String(&f.Reason)
	c.Bool(&f.NeedsReset)
	c.Time(&f.Time)
	badRecordFields(c, &f.Record)
}

func badRecordFields(c *record.Codec, r *api.BadRecord) {
	if c.Since(clusterversion.RuntimeProtocol, r.Fingerprint != "") {
		c.String(&r.Fingerprint)
		c.String(&r.Stage)
		c.String(&r.Event)
		c.Uint(&r.Size)
	}
}

// Blocking returns the bad records that have stopped tasks, each once: a queue offers one message to every task in turn.
func (e *Entry) Blocking() (records []api.BadRecord) {
	for i := range e.Tasks {
		if r := e.Tasks[i].Failure.Record; r.Fingerprint != "" && !hasFingerprint(records, r.Fingerprint) {
			records = append(records, r)
		}
	}
	return records
}

func hasFingerprint(records []api.BadRecord, fingerprint string) bool {
	return slices.ContainsFunc(records, func(r api.BadRecord) bool { return r.Fingerprint == fingerprint })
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
	badRecordFields(c, &f.Record)
}

func applyFail(tx *state.Tx, f Fail) ([]byte, error) {
	t, err := Leased(tx, &f.Lease)
	if err != nil || t.Complete || t.Failure.NeedsReset {
		return nil, err
	}
	e, err := Get(tx, f.Pipeline)
	if err != nil || (!f.NeedsReset && e.Revision != f.Revision) { // the newer definition may be the fix
		return nil, err
	}

	t.Failure = Failure{Reason: f.Reason, NeedsReset: f.NeedsReset, Time: time.Unix(0, tx.Time()), Record: f.Record}
	tx.Put(Tasks, taskKey(f.Pipeline, uint8(f.Index)), record.Encode(&t))
	tx.Emit(Topic, []byte(f.Pipeline), false)
	return nil, nil
}

// maxSkipped is how many skipped records a pipeline remembers. A batch passes only once all its bad records are skipped.
const maxSkipped = api.MaxBatchRecords

// Skip lets a pipeline drop a record that blocks it.
type Skip struct{ Name, Fingerprint string }

// Fields is the stored form.
func (s *Skip) Fields(c *record.Codec) {
	c.String(&s.Name)
	c.String(&s.Fingerprint)
}

func applySkip(tx *state.Tx, s Skip) ([]byte, error) {
	e, err := Get(tx, s.Name)
	if err != nil {
		return nil, err
	}
	if !hasFingerprint(e.Blocking(), s.Fingerprint) {
		return nil, errs.New(errs.FailedPrecond, "record %q does not block pipeline %q; look at the pipeline again", s.Fingerprint, s.Name)
	}

	e.Skipped = append(e.Skipped, s.Fingerprint)
	e.Skipped = e.Skipped[max(len(e.Skipped)-maxSkipped, 0):]
	e.retry()
	renewTokens(tx, e)
	tx.Note(state.Note{Kind: "pipeline", Name: []byte(e.Name), Action: "skip", Detail: s.Fingerprint})
	put(tx, e)
	return nil, nil
}
