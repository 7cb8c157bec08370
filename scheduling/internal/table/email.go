package table

import (
	"slices"

	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// maxPendingEmails is the number of a job's most recent runs whose email can be pending.
const maxPendingEmails = 1000

// Email is a row of Emails: a finished run of a job that sends email. The leader decides whether there is
// something to send, because logs are not part of the state.
type Email struct {
	Key    RunKey
	Result Result
}

// Fields defines the stored encoding.
func (e *Email) Fields(c *record.Codec) {
	e.Key.Fields(c)
	e.Result.Fields(c)
}

func queueEmail(tx *state.Tx, job uint32, run uint64, result *Result) {
	if run > maxPendingEmails {
		statetable.DeleteRange(tx, Emails, key32(job), RunKey{Job: job, Run: run - maxPendingEmails + 1}.bytes())
	}
	e := Email{Key: RunKey{Job: job, Run: run}, Result: *result}
	tx.Put(Emails, e.Key.bytes(), record.Encode(&e))
	tx.Emit(TopicEmails, key32(job), nil)
}

// JobsWithEmail returns the jobs that have a pending email.
func JobsWithEmail(r state.Reader) []uint32 {
	return slices.Compact(statetable.Keys(r, Emails, nil, nil, decodeKey32))
}

// OldestEmail returns the oldest pending email of a job.
func OldestEmail(r state.Reader, job uint32) (e Email, found bool, err error) {
	err = statetable.Scan(r, Emails, key32(job), keyAfter(job), func(_ []byte, first Email) bool {
		e = first
		found = true
		return false
	})
	return e, found, err
}

// IsEmailPending reports whether Emails has a row for a run.
func IsEmailPending(r state.Reader, k RunKey) bool {
	_, pending := r.Get(Emails, k.bytes())
	return pending
}

func applyEmailed(tx *state.Tx, k RunKey) ([]byte, error) {
	tx.Delete(Emails, k.bytes())
	return nil, nil
}
