package table

import (
	"cmp"

	"nekoq/hosts/api"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// execution is a command while an applier changes its results. advance stores it.
type execution struct {
	*Command
	spec *Spec
	tx   *state.Tx
}

func loadExecution(tx *state.Tx, id uint64) (*execution, error) {
	c, err := GetCommand(tx, id)
	if err != nil {
		return nil, err
	}
	spec, err := GetSpec(tx, id)
	return &execution{Command: c, spec: spec, tx: tx}, err
}

// loadOpen returns a result with its command, and nil if it is final or does not exist.
func loadOpen(tx *state.Tx, id uint64, host string) (*execution, *Result, error) {
	res, err := statetable.Get[Result](tx, Results, resultKey(id, host))
	if err != nil || res == nil || api.IsFinal(res.State) {
		return nil, nil, err
	}
	e, err := loadExecution(tx, id)
	if err != nil {
		return nil, nil, err
	}
	return e, res, nil
}

// expires is when the command stops waiting for offline hosts.
func (m *Command) expires(spec *Spec) int64 { return cmp.Or(m.Rewound, m.Created) + spec.Expire }

func (e *execution) expired() bool { return e.tx.Time() >= e.expires(e.spec) }

func (e *execution) addWeight(n int) {
	if n > 0 {
		e.Weight += n
		addLoad(e.tx, e.User, n)
	}
}

func (e *execution) put(res *Result) {
	e.tx.Put(Results, resultKey(e.ID, res.Host.Name), record.Encode(res))
}

// leave takes a result out of the count of its present state.
func (e *execution) leave(res *Result) {
	switch res.State {
	case api.Queued:
		e.Queued--
	case api.Running:
		e.Running--
	}
}

// open makes a result running or waiting until a deadline.
func (e *execution) open(res *Result, next string, deadline int64) {
	e.leave(res)
	res.State = next
	e.put(res)

	d := Deadline{Command: e.ID, Host: res.Host.Name, At: deadline, Running: next == api.Running}
	e.tx.Put(Open, hostKey(d.Host, e.ID), record.Encode(&d))
	e.tx.Emit(TopicDeadlines, nil, nil)
}

// wait parks a result until its host is online. It does not hold up later batches.
func (e *execution) wait(res *Result) { e.open(res, api.Waiting, e.expires(e.spec)) }

// start sends the command to a host, if that can take it.
func (e *execution) start(res *Result) error {
	host, err := statetable.Get[Host](e.tx, Hosts, []byte(res.Host.Name))
	if err != nil {
		return err
	}
	first, end := ownedRange(res.Host.Name)
	open := statetable.Count(e.tx, Open, first, end)
	earlier, err := EarlierAttemptsOn(e.tx, res.Host.Name, e.spec)
	if err != nil {
		return err
	}

	switch next := decideTurn(res, host, open, e.expired()); {
	case earlier.Succeeded != 0:
		e.finish(res, earlier.outcome())
	case e.spec.Deadline != 0 && e.tx.Time() >= e.spec.Deadline:
		e.giveUp(res, api.Skipped, "the job's timeout has passed")
	case next.State == api.Running:
		res.Started = e.tx.Time()
		e.open(res, api.Running, e.spec.endsAt(res.Started))
		e.Running++
		WakeAgent(e.tx, host.Name)
	case next.State == api.Waiting:
		e.wait(res)
	default:
		e.assume(res, next)
	}
	return nil
}

// resume continues a waiting result whose host has come online.
func (e *execution) resume(res *Result) error {
	switch next := decideReturn(e.Command, e.spec, e.expired()); {
	case next == api.Running || !upgraded(e.tx):
		return e.start(res)
	case next == api.Queued:
		res.State = api.Queued
		e.NextHost = min(e.NextHost, res.Host.Name)
		e.Queued++
		e.put(res)
		e.tx.Delete(Open, hostKey(res.Host.Name, e.ID))
	default:
		e.giveUp(res, api.Offline, "the host was offline until the command expired")
	}
	return nil
}

// giveUp ends a result without a report.
func (e *execution) giveUp(res *Result, outcome, why string) {
	e.assume(res, unreported(res, outcome, why))
}

// finish gives a result its outcome.
func (e *execution) finish(res *Result, outcome Outcome) {
	e.leave(res)
	res.Outcome = outcome
	res.Finished = e.tx.Time()
	e.put(res)
	e.tx.Delete(Open, hostKey(res.Host.Name, e.ID))
	e.tx.Put(Outcomes, outcomeKey(e.ID, e.Done), []byte(res.Host.Name))

	if e.Outcomes == nil {
		e.Outcomes = map[string]int{}
	}
	e.Outcomes[outcome.State]++
	e.Done++
	e.tx.Emit(TopicResults, CommandKey(e.ID), nil)
}

// skipRest ends the results that are queued or waiting.
func (e *execution) skipRest(why string) error {
	return ScanResults(e.tx, e.ID, "", func(res *Result) bool {
		if res.State == api.Queued || res.State == api.Waiting {
			e.giveUp(res, api.Skipped, why)
		}
		return true
	})
}

// startBatch starts the next hosts in the order of their names.
func (e *execution) startBatch() error {
	var batch []*Result
	err := ScanResults(e.tx, e.ID, e.NextHost, func(res *Result) bool {
		if res.State != api.Queued {
			return true
		}

		runsAlone := e.runsAlone(res)
		if len(batch) == 0 || !runsAlone {
			batch = append(batch, res)
		}
		return !runsAlone && len(batch) < e.spec.BatchSize
	})
	if err != nil {
		return err
	}

	for _, res := range batch {
		e.NextHost = res.Host.Name + "\x00"
		if err := e.start(res); err != nil {
			return err
		}
	}
	return nil
}

// advance starts batches while none is running, and stores and returns the command.
func (e *execution) advance() (stored []byte, err error) {
	for e.Running == 0 && e.Queued > 0 {
		if why := HaltReason(e.Command, e.spec); why != "" {
			err = e.skipRest(why)
		} else {
			err = e.startBatch()
		}
		if err != nil {
			return nil, err
		}
	}

	if why := HaltReason(e.Command, e.spec); why != "" && e.Done+e.Running < e.Total && upgraded(e.tx) {
		if err := e.skipRest(why); err != nil {
			return nil, err
		}
	}

	if e.Done == e.Total && e.Finished == 0 {
		e.Finished = e.tx.Time()
		e.tx.Emit(TopicDeadlines, nil, nil)
	}
	stored = record.Encode(e.Command)
	e.tx.Put(Commands, CommandKey(e.ID), stored)
	return stored, nil
}

// rewindDeadlines restarts the timeouts and expiries that began in the future. MaxResults bounds its work.
func rewindDeadlines(tx *state.Tx, _ int64) {
	_ = ScanOpen(tx, "", func(d *Deadline) { // its readers report a corrupt row
		if e, res, err := loadOpen(tx, d.Command, d.Host); err == nil && res != nil {
			e.Rewound = min(cmp.Or(e.Rewound, e.Created), tx.Time())
			res.Started = min(res.Started, tx.Time())
			tx.Put(Commands, CommandKey(e.ID), record.Encode(e.Command))
			if d.Running {
				e.open(res, api.Running, e.spec.endsAt(res.Started))
			} else {
				e.wait(res)
			}
		}
	})
}
