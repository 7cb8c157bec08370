package state

import (
	"errors"
	"fmt"
	"strconv"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// KindSteps is the kind of Steps.
const KindSteps command.Kind = 0x0006

// Limits of a command of several steps. They decide outcomes, so they are the same on every node.
const (
	MaxSteps      = 1000
	MaxStepAnswer = 1 << 20 // bytes of all results together: a session keeps them
)

// Step is one command of several.
type Step struct {
	Kind    command.Kind
	Payload []byte
}

// Fields is the stored form.
func (s *Step) Fields(c *record.Codec) {
	record.Uint(c, &s.Kind)
	c.Bytes(&s.Payload)
}

type stepList []Step

func (l *stepList) Fields(c *record.Codec) { record.List(c, (*[]Step)(l), record.Struct[Step]) }

// StepResult is what one step has done.
type StepResult struct {
	Revision uint64
	Changed  bool
	Data     []byte
}

// Fields is the stored form.
func (r *StepResult) Fields(c *record.Codec) {
	c.Uint(&r.Revision)
	c.Bool(&r.Changed)
	c.Bytes(&r.Data)
}

type stepResults []StepResult

func (l *stepResults) Fields(c *record.Codec) {
	record.List(c, (*[]StepResult)(l), record.Struct[StepResult])
}

// Steps is the payload of one command that carries out several, one after the other: each
// sees what those before it have done, and has a revision of its own. When one is refused,
// none has happened. Nobody sees the state in between. The steps can be of any service, but
// not guards, and not commands of the state itself.
func Steps(steps []Step) []byte { return record.Encode((*stepList)(&steps)) }

// StepResults reads the result.
func StepResults(data []byte) ([]StepResult, error) {
	l, err := record.Decode[stepResults](data)
	return l, err
}

// StepRefused says in the refusal which step it is about, counted from 0.
func StepRefused(step int, refusal *errs.Error) *errs.Error {
	named := *refusal
	named.Message = fmt.Sprintf("step %d: %s", step+1, refusal.Message)
	return named.With(errs.Detail{Field: "steps", Value: strconv.Itoa(step + 1)})
}

func applySteps(tx *Tx, cmd *command.Command) ([]byte, error) {
	steps, err := record.Decode[stepList](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if len(steps) > MaxSteps {
		return nil, errs.Invalid("steps", len(steps), "up to "+strconv.Itoa(MaxSteps)+" steps")
	}

	undo := tx.save()
	results, size, start := make(stepResults, len(steps)), 0, tx.meter.total
	for i := range steps {
		inner := *cmd
		inner.Kind, inner.Payload = steps[i].Kind, steps[i].Payload
		err := tx.checkStepBytes(start)
		if err == nil {
			err = tx.runStep(&inner, &results[i])
		}

		if size += len(results[i].Data); err == nil && size > MaxStepAnswer {
			err = errs.New(errs.TooLarge, "the responses of the steps exceed %d bytes in total; read less in one transaction", MaxStepAnswer)
		}
		if refusal, ok := errors.AsType[*errs.Error](err); ok {
			undo()
			return nil, StepRefused(i, refusal)
		}
		if err != nil {
			return nil, fmt.Errorf("step %d of kind %#x: %w", i+1, uint16(inner.Kind), err)
		}
	}

	return record.Encode(&results), nil
}

// CanBeStep tells whether commands of a kind can be steps of another one.
func (r *Registry) CanBeStep(k command.Kind) bool {
	h := r.kinds[k]
	return h != nil && !h.guard && !h.quiet && k >= firstServiceKind
}

// runStep carries a step out as a command of its own.
func (tx *Tx) runStep(cmd *command.Command, result *StepResult) error {
	m := tx.m
	h := m.reg.kinds[cmd.Kind]
	if !m.reg.CanBeStep(cmd.Kind) {
		return fmt.Errorf("state: kind %#x cannot be a transaction step", uint16(cmd.Kind))
	}
	if err := h.checkSince(m.version); err != nil {
		return err
	}

	data, err := tx.applyAndAudit(h, cmd)
	if err == nil && h.judge != nil {
		err = h.judge(cmd, data)
	}
	if err != nil {
		return err
	}

	*result = StepResult{Changed: tx.wrote, Data: tx.base.base.h.copyIfMapped(data)}
	if tx.wrote {
		m.meta.revision++
		tx.wrote, tx.stepped = false, true
	}
	result.Revision = m.meta.revision
	return nil
}

// firstServiceKind is above the commands of the state itself.
const firstServiceKind command.Kind = 0x0100
