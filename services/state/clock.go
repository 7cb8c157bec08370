package state

import (
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
)

// The kinds of ClockTick and ClockBack.
const (
	KindClockTick command.Kind = 0x000b
	KindClockBack command.Kind = 0x000c
)

const (
	// LargeStep is the gap between two commands above which the clock has stepped forward. Downtime
	// looks the same. An idle leader proposes ClockTick often enough to stay below it.
	LargeStep = 15 * time.Minute
	// BackStep is how far the leader's clock may be behind the replicated time, which otherwise waits for it.
	BackStep = 10 * time.Second
	// RetentionHold is the running time for which retention waits after a step forward.
	RetentionHold = time.Hour
)

var keyClock = []byte("clock")

// ClockStep is the latest step of the replicated time. Times are in Unix nanoseconds.
type ClockStep struct {
	From, To int64
	// Hold is the running time for which retention still waits, and HeldAt the time at which it stopped.
	Hold   time.Duration
	HeldAt int64
	// BackAt is the time to which the clock last went back, and Peak the highest from which it ever did.
	BackAt, Peak int64
}

// Fields implements record.Fields.
func (s *ClockStep) Fields(c *record.Codec) {
	c.Int(&s.From)
	c.Int(&s.To)
	record.Int(c, &s.Hold)
	c.Int(&s.HeldAt)
	c.Int(&s.BackAt)
	c.Int(&s.Peak)
}

// LastClockStep returns the latest step, which is zero if there was none. Steps are recorded from the
// first ClockTick on; until then, recorded is false.
func LastClockStep(r Reader) (step ClockStep, recorded bool) {
	b, ok := r.Get(tableSystem, keyClock)
	if !ok {
		return step, false
	}
	step, err := record.Decode[ClockStep](b)
	return step, err == nil
}

// RetentionTime returns the time by which data is deleted for its age. That is now, unless the clock has
// just stepped forward: then it is the time before the step.
func RetentionTime(r Reader, now int64) int64 {
	switch step, recorded := LastClockStep(r); {
	case step.Hold > 0:
		return min(now, step.HeldAt)
	case recorded && now-r.Time() > int64(LargeStep): // the next command records this step
		return r.Time()
	}
	return now
}

// AgesFrom returns the time from which data with a stamp ages. A stamp in the future counts from the step
// back, which is never too early. Rows keep their stamps, because that step may be the wrong one.
func AgesFrom(r Reader, stamp int64) int64 {
	if stamp > r.Time() {
		if step, _ := LastClockStep(r); step.Peak != 0 {
			return step.BackAt
		}
	}
	return stamp
}

// OnClockBack registers a hook that adjusts the times in a service's tables when the replicated time goes
// back from from, to tx.Time. The hook must follow the rules for appliers, and cannot fail.
func (r *Registry) OnClockBack(f func(tx *Tx, from int64)) {
	r.clockBackHooks = append(r.clockBackHooks, f)
}

// OnClockForward is OnClockBack for a large step forward. The hook runs before a command, and may only write rows.
func (r *Registry) OnClockForward(f func(tx *Tx, from int64)) {
	r.clockStepHooks = append(r.clockStepHooks, f)
}

// ClockTick returns a command that advances the replicated time, and shortens the hold on retention by
// the running time that has elapsed.
func ClockTick(elapsed time.Duration) command.Command {
	return command.Command{Kind: KindClockTick, Payload: record.AppendUints(nil, uint64(elapsed))}
}

// ClockBack returns a command that sets the replicated time back to the leader's clock, if that is more
// than BackStep behind. No other command lowers the time, since one may have been stamped long ago.
func ClockBack() command.Command { return command.Command{Kind: KindClockBack} }

func registerClock(r *Registry) {
	r.Handle(KindClockTick, "clock.tick", clusterversion.ClockSteps, applyClockTick)
	r.Quiet(KindClockTick)
	r.Unaudited("it only advances the time", KindClockTick)
	r.Handle(KindClockBack, "clock.back", clusterversion.ClockSteps, applyClockBack)
	r.Audited(KindClockBack)
}

// advanceTime runs before every applier, so that none acts on a step forward before it is recorded.
func (tx *Tx) advanceTime(to int64) {
	from := tx.Time()
	tx.m.meta.time = max(from, to)
	if to-from <= int64(LargeStep) {
		return
	}

	step, recorded := LastClockStep(tx)
	if !recorded {
		return
	}
	if step.Hold == 0 {
		step.HeldAt = from
	}
	step.From, step.To, step.Hold = from, to, RetentionHold
	tx.Put(tableSystem, keyClock, record.Encode(&step))
	for _, f := range tx.m.reg.clockStepHooks {
		f(tx, from)
	}
}

func applyClockTick(tx *Tx, cmd *command.Command) ([]byte, error) {
	var elapsed uint64
	if err := record.DecodeUints("a tick of the clock", cmd.Payload, &elapsed); err != nil {
		return nil, err
	}

	if step, recorded := LastClockStep(tx); !recorded || step.Hold > 0 {
		step.Hold = max(step.Hold-time.Duration(elapsed), 0)
		tx.Put(tableSystem, keyClock, record.Encode(&step))
	}
	return nil, nil
}

func applyClockBack(tx *Tx, cmd *command.Command) ([]byte, error) {
	from := tx.Time()
	if err := record.DecodeUints("a step back of the clock", cmd.Payload); err != nil || from-cmd.Time <= int64(BackStep) {
		return nil, err
	}
	tx.m.meta.time = cmd.Time
	tx.Note(Note{Kind: "system", Name: []byte("clock"), Action: Changed, Detail: "back from " + time.Unix(0, from).UTC().Format(time.RFC3339)})

	step, _ := LastClockStep(tx)
	if ran := RetentionHold - step.Hold; cmd.Time-step.HeldAt <= int64(ran+LargeStep) {
		step.Hold = 0 // the step forward is undone
	}
	step.From, step.To, step.BackAt, step.Peak = from, cmd.Time, cmd.Time, max(step.Peak, from)
	tx.Put(tableSystem, keyClock, record.Encode(&step))

	for _, f := range tx.m.reg.clockBackHooks {
		f(tx, from)
	}
	return nil, nil
}
