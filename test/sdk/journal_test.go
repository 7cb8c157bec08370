package sdk_test

import (
	"fmt"
	"slices"
	"sync"
)

// A task is a message or a run.
type task struct {
	kind string // such as "python consumer" or "webhook"
	id   string
}

// An attempt is one call of a handler.
type attempt struct {
	task
	outcome            string // "finished", "cancelled", or empty while the handler runs
	startedIn, endedIn string // the phases of the test

	// senderKilled is set if the test killed the node that sent this request, so that nobody may know its outcome.
	senderKilled bool
}

// journal records what the handlers of the maintenance test do.
type journal struct {
	mu       sync.Mutex
	phase    string
	attempts []attempt // by their start
}

// beginPhase names what the test does from now on, for the messages of faults.
func (j *journal) beginPhase(name string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.phase = name
}

// record takes the events "started", "finished" and "cancelled".
func (j *journal) record(event string, t task) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if event == "started" {
		j.attempts = append(j.attempts, attempt{task: t, startedIn: j.phase})
		return
	}

	i := slices.IndexFunc(j.attempts, func(a attempt) bool { return a.task == t && a.outcome == "" })
	j.attempts[i].outcome, j.attempts[i].endedIn = event, j.phase
}

// noteKilledSender marks the attempts so far that a killed node may have sent.
func (j *journal) noteKilledSender(mayHaveSent func(task) bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i, a := range j.attempts {
		j.attempts[i].senderKilled = mayHaveSent(a.task)
	}
}

// list returns the attempts so far. Later calls return them at the same indexes.
func (j *journal) list() []attempt {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.attempts)
}

func (j *journal) hasFinished(t task) bool {
	return slices.ContainsFunc(j.list(), func(a attempt) bool { return a.task == t && a.outcome == "finished" })
}

// faults describes each cancellation and repetition. The only excuse is the kill of a request's sender, in killPhase.
func (j *journal) faults(killPhase string) (faults []string) {
	previous := map[task]attempt{}
	for _, a := range j.list() {
		diedWithSender := a.senderKilled && a.endedIn == killPhase
		if a.outcome == "cancelled" && !diedWithSender {
			faults = append(faults, fmt.Sprintf("%s: %s %s was cancelled", a.endedIn, a.kind, a.id))
		}

		// The repetition of a cancelled attempt is the same fault.
		before, isRepeated := previous[a.task]
		followsKill := before.senderKilled && !a.senderKilled
		if isRepeated && before.outcome != "cancelled" && !followsKill {
			faults = append(faults, fmt.Sprintf("%s: %s %s was repeated", a.startedIn, a.kind, a.id))
		}
		previous[a.task] = a
	}
	return faults
}
