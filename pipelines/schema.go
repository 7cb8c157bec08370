package pipelines

import (
	"context"
	"fmt"

	"nekoq/pipelines/api"
	"nekoq/services/errs"
)

// Schema returns the SQL that creates the tables of a pipeline's sink.
func (s *Service) Schema(ctx context.Context, r *api.Ref) (*api.TargetSchema, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RuntimeWait+probeTime)
	defer cancel()

	task, err := s.probeTask(ctx, r.Name, api.ProbeSchema)
	if err != nil {
		return nil, err
	}
	if err := checkCopiesTables(&task.Spec); err != nil {
		return nil, err
	}

	result, err := s.probe(ctx, api.Probe{Kind: api.ProbeSchema, Task: task})
	if err != nil {
		return nil, err
	}
	return result.Schema, nil
}

// checkCopiesTables rejects a pipeline whose target tables do not follow from its source tables.
func checkCopiesTables(spec *api.Spec) error {
	const unknown = "so the columns are unknown; create the sink's tables by hand"
	switch {
	case spec.Sink.Postgres == nil && spec.Sink.MySQL == nil:
		return inField("sink", errs.New(errs.FailedPrecond, "only a postgres or mysql sink has tables to create"))
	case spec.Source.Postgres == nil && spec.Source.MySQL == nil:
		return inField("source", errs.New(errs.FailedPrecond, "it is neither postgres nor mysql, %s", unknown))
	}

	for i := len(spec.Steps) - 1; i >= 0 && !spec.Steps[i].Original; i-- {
		if spec.Steps[i].Filter == nil {
			return inField(fmt.Sprintf("steps[%d]", i), errs.New(errs.FailedPrecond, "the step may reshape the data, %s", unknown))
		}
	}
	return nil
}
