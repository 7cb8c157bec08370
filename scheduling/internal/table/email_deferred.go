package table

import (
	"bytes"
	"encoding/binary"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// DeferredEmails has the emails that the SMTP server has deferred for one of their recipients, so that the others
// need not wait for a full mailbox: recipient, 0, end of the run, run → DeferredEmail.
const DeferredEmails state.TableID = 0x116

// The commands of DeferredEmails.
const (
	KindDeferEmail      command.Kind = 0x401f // stores a DeferredEmail
	KindDeferredEmailed command.Kind = 0x4020 // deletes it
)

// TopicDeferredEmails has an event for each new row of DeferredEmails.
const TopicDeferredEmails = watch.Topic(DeferredEmails)

// maxDeferredEmails limits the rows of one recipient. The oldest are dropped.
const maxDeferredEmails = 1000

func registerDeferredEmails(reg *state.Registry) {
	reg.Table(DeferredEmails, "jobs_deferred_emails")
	reg.Handle(KindDeferEmail, "jobs_defer_email", clusterversion.DeferredEmail, statetable.Decoded(applyDeferEmail))
	reg.Handle(KindDeferredEmailed, "jobs_deferred_emailed", clusterversion.DeferredEmail, statetable.Decoded(applyDeferredEmailed))
	reg.Essential(KindDeferEmail, KindDeferredEmailed)
	reg.Unaudited("the leader only carries out a definition", KindDeferEmail, KindDeferredEmailed)
}

// DeferredEmail is a row of DeferredEmails.
type DeferredEmail struct {
	Recipient string
	Email
}

// Fields defines the stored encoding.
func (e *DeferredEmail) Fields(c *record.Codec) {
	c.String(&e.Recipient)
	e.Email.Fields(c)
}

func (e *DeferredEmail) key() []byte {
	return e.Key.appendTo(binary.BigEndian.AppendUint64([]byte(e.Recipient+"\x00"), e.Result.Ended))
}

func keyAfterRecipient(recipient string) []byte { return []byte(recipient + "\x01") }

// IsPending reports whether e is still stored.
func (e *DeferredEmail) IsPending(r state.Reader) bool {
	_, pending := r.Get(DeferredEmails, e.key())
	return pending
}

// OldestDeferredEmails returns the oldest row of each recipient.
func OldestDeferredEmails(r state.Reader) (oldest []DeferredEmail, err error) {
	var start []byte
	for found := true; found && err == nil; {
		found = false
		err = statetable.Scan(r, DeferredEmails, start, nil, func(_ []byte, e DeferredEmail) bool {
			oldest = append(oldest, e)
			start = keyAfterRecipient(e.Recipient)
			found = true
			return false
		})
	}
	return oldest, err
}

func applyDeferEmail(tx *state.Tx, e DeferredEmail) ([]byte, error) {
	tx.Put(DeferredEmails, e.key(), record.Encode(&e))
	tx.Emit(TopicDeferredEmails, nil, nil)

	keys := statetable.Keys(tx, DeferredEmails, []byte(e.Recipient+"\x00"), keyAfterRecipient(e.Recipient), bytes.Clone)
	if len(keys) > maxDeferredEmails {
		tx.Delete(DeferredEmails, keys[0])
	}
	return nil, nil
}

func applyDeferredEmailed(tx *state.Tx, e DeferredEmail) ([]byte, error) {
	tx.Delete(DeferredEmails, e.key())
	return nil, nil
}
