package state

import (
	"errors"
	"fmt"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// KindSteps is the kind of Steps.
const KindSteps command.Kind = 0x0006

// Limits of a Steps command. They affect results, so they are the same on every node.
const (
	MaxSteps      = 1000
	MaxStepAnswer = 1 << 20 // total bytes of the results, which a session must cache

	maxGuardSteps = 8 // that the checks of a change may add to a full transaction
)

// Step is one command of a Steps transaction.
type Step struct {
	Kind    command.Kind
	Payload []byte
}

// Fields implements record.Fields.
func (s *Step) Fields(c *record.Codec) {
	record.Uint(c, &s.Kind)
	c.Bytes(&s.Payload)
}

type stepList []Step

func (l *stepList) Fields(c *record.Codec) { record.List(c, (*[]Step)(l), record.Struct[Step]) }

// StepResult is the result of one step.
type StepResult struct {
	Revision uint64
	Changed  bool
	Data     []byte
}

// Fields implements record.Fields.
func (r *StepResult) Fields(c *record.Codec) {
	c.Uint(&r.Revision)
	c.Bool(&r.Changed)
	c.Bytes(&r.Data)
}

type stepResults []StepResult

func (l *stepResults) Fields(c *record.Codec) {
	record.List(c, (*[]StepResult)(l), record.Struct[StepResult])
}

// Steps returns the payload of a KindSteps command, which applies several commands atomically and in
// order. Each step sees the writes of the earlier steps, and gets its own revision. If a step is
// rejected, all steps are undone. Readers never see an intermediate state. The steps may belong to
// different services; see Registry.CanBeStep.
func Steps(steps []Step) []byte { return record.Encode((*stepList)(&steps)) }

// StepResults decodes the result of a KindSteps command.
func StepResults(data []byte) ([]StepResult, error) {
	l, err := record.Decode[stepResults](data)
	return l, err
}

// StepRefused returns a copy of rejection that names the failed step. step counts from 0, and the message
// counts from 1.
func StepRefused(step int, rejection *errs.Error) *errs.Error {
	annotated := *rejection
	annotated.Message = fmt.Sprintf("step %d: %s", step+1, rejection.Message)
	return annotated.With(errs.Detail{Field: "steps", Value: strconv.Itoa(step + 1)})
}

func applySteps(tx *Tx, cmd *command.Command) ([]byte, error) {
	steps, err := record.Decode[stepList](cmd.Payload)
	if err != nil {
		return nil, err
	}

	limit := MaxSteps
	if tx.AtLeastVersion(clusterversion.ConfigDependants) {
		limit += maxGuardSteps
	}
	if len(steps) > limit {
		return nil, errs.Invalid("steps", len(steps), "up to "+strconv.Itoa(MaxSteps)+" steps")
	}

	results, size := make(stepResults, 0, len(steps)), 0
	err = tx.runSteps(cmd, steps, func(result StepResult) error {
		results, size = append(results, result), size+len(result.Data)
		if size > MaxStepAnswer {
			return errs.New(errs.TooLarge, "the responses of the steps exceed %d bytes in total; read less in one transaction", MaxStepAnswer)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return record.Encode(&results), nil
}

// runSteps applies all steps or none. accept gets the result of each, and may reject it.
func (tx *Tx) runSteps(cmd *command.Command, steps []Step, accept func(StepResult) error) error {
	undo, start := tx.save(), tx.meter.total
	for i := range steps {
		inner := *cmd
		inner.Kind, inner.Payload = steps[i].Kind, steps[i].Payload

		var result StepResult
		err := tx.checkStepBytes(start)
		if err == nil {
			err = tx.runStep(&inner, &result)
		}
		if err == nil {
			err = accept(result)
		}

		if rejection, ok := errors.AsType[*errs.Error](err); ok {
			undo()
			return StepRefused(i, rejection)
		}
		if err != nil {
			return fmt.Errorf("step %d of kind %#x: %w", i+1, uint16(inner.Kind), err)
		}
	}
	return nil
}

// CanBeStep reports whether k is allowed as a step. Guards, quiet kinds and the built-in kinds of this
// package other than KindAbsent are not.
func (r *Registry) CanBeStep(k command.Kind) bool {
	h := r.kinds[k]
	return h != nil && !h.guard && !h.quiet && (k >= firstServiceKind || k == KindAbsent)
}

// runStep applies one step, and advances the store revision if the step wrote anything.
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
	if err == nil && h.checkStep != nil {
		err = h.checkStep(cmd, data)
	}
	if err != nil {
		return err
	}

	*result = StepResult{Changed: tx.wrote, Data: tx.base.base.h.copyIfMapped(data)}
	if tx.wrote {
		m.meta.revision++
		tx.wrote, tx.stepsWrote = false, true
	}
	result.Revision = m.meta.revision
	return nil
}

// firstServiceKind is the first kind after the range of built-in commands.
const firstServiceKind command.Kind = 0x0100
