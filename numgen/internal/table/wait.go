package table

import (
	"encoding/binary"
	"fmt"
	"time"

	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The values of Options.AfterRestore. Without one, a counter jumps.
const (
	AfterRestoreJump = "jump"
	AfterRestoreWait = "wait"
)

// Wait is a row of Meta. A restore writes it in place of a jump, and the counter issues nothing until it is set.
//
// A later reset period has lost no numbers, and so does not wait. The row outlasts its period, because the clock
// may return there.
type Wait struct {
	Name   string
	Period uint64    // the reset period of the restore, as in counter
	Last   uint64    // the last known number of that period; 0 if there is none
	Known  time.Time // numbers that were issued after this time are unknown

	IsSegment bool
}

// Fields defines the binary encoding.
func (w *Wait) Fields(c *record.Codec) {
	c.String(&w.Name)
	c.Uint(&w.Period)
	c.Uint(&w.Last)
	c.Time(&w.Known)
	c.Bool(&w.IsSegment)
}

const waitPrefix, waitEnd = "waiting/", "waiting0"

func waitKey(element uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte(waitPrefix), element)
}

// Reason says why the counter waits. It lacks a subject.
func (w *Wait) Reason() string {
	number := "its last known number is " + itoa(w.Last)
	switch {
	case w.Last == 0 && w.Period != 0:
		number = "it has no known number in the current period"
	case w.Last == 0:
		number = "it has no known number"
	}
	return fmt.Sprintf("waits after a restore: %s, as of %s, but it may have issued more since", number, w.Known.UTC().Format(time.RFC3339))
}

// Remedy says how the counter continues. It suggests no number, because only the users' records have the right one.
func (w *Wait) Remedy() string {
	remedy := "look up the highest number in use, and continue above it with `nekoq id set " + w.Name + " --next N`"
	if w.IsSegment {
		return StopLocalClients + "; then " + remedy
	}
	return remedy
}

// StopLocalClients must precede the Set of a waiting segment. A client that has issued 5 of its block would go on with 6,
// and so would a counter that is set to 6.
const StopLocalClients = "stop the Go clients that generate its IDs locally, because they have blocks that the backup lacks"

// waitIn returns the Wait that stops a counter in a period.
func waitIn(r state.Reader, element uint32, period uint64) (w Wait, waits bool, err error) {
	w, exists, err := statetable.Read[Wait](r, Meta, waitKey(element))
	return w, exists && period <= w.Period, err
}

// checkNotWaiting rejects a request for numbers of a period in which the counter waits. The code is not
// FailedPrecond, which an idempotency key would keep: an order that came during the wait would get no number for a day.
func checkNotWaiting(r state.Reader, element uint32, period uint64) error {
	w, waits, err := waitIn(r, element, period)
	if err != nil || !waits {
		return err
	}
	return errs.New(errs.Exhausted, "generator %s %s; %s", w.Name, w.Reason(), w.Remedy())
}

// WaitOf returns the Wait that stops a generator at the time now.
func WaitOf(r state.Reader, g *Generator, now time.Time) (w Wait, waits bool, err error) {
	if _, exists := r.Get(Meta, waitKey(g.Element)); !exists {
		return w, false, nil
	}
	c, err := getCounter(r, g.Element)
	if err != nil {
		return w, false, err
	}

	if g.Options.Reset != "" {
		template, err := g.template()
		if err != nil {
			return w, false, err
		}
		c.period = max(c.period, template.Period(now))
	}
	return waitIn(r, g.Element, c.period)
}

// Waits returns up to limit of the waits that stop generators at the time now.
func Waits(r state.Reader, now time.Time, limit int) (waits []Wait, _ error) {
	var names []string
	err := statetable.Scan(r, Meta, []byte(waitPrefix), []byte(waitEnd), func(_ []byte, w Wait) bool {
		names = append(names, w.Name)
		return true
	})
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		g, err := GetExisting(r, name)
		if err != nil {
			return nil, err
		}
		w, isWaiting, err := WaitOf(r, &g, now)
		if err != nil {
			return nil, err
		}
		if isWaiting {
			waits = append(waits, w)
		}
		if len(waits) == limit {
			break
		}
	}
	return waits, nil
}
