package file

import (
	"context"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// checkSource opens each file and reads its header. In a drop folder, it does so for the next files only.
func checkSource(ctx context.Context, env connector.Env) (problems []api.Problem) {
	s, err := newSource(env)
	if err == nil {
		defer s.Close()
		if s.drop != nil {
			s.drop.settle = 0
		}
		_, err = s.update(ctx)
	}
	if err != nil {
		return []api.Problem{{Field: sourceField, Message: err.Error()}}
	}

	for _, r := range s.files {
		if r.matched {
			r.problem = r.checkHeader(ctx)
		}
	}
	for _, err := range s.allProblems() {
		problems = append(problems, api.Problem{Field: sourceField, Message: err.Error()})
	}

	if s.drop != nil { // it is empty most of the time
		if err := checkWritableDir(env.Dir, s.drop.to); err != nil {
			problems = append(problems, api.Problem{Field: "source.file.move.to", Message: err.Error()})
		}
	} else if len(problems) == 0 && s.countMatched() == 0 {
		fix := "Use a path relative to the runtime's directory."
		if env.Task.Spec.Follows() {
			fix += " If the path is right, the pipeline waits for the first file."
		}
		problems = append(problems, api.Problem{Field: sourceField, Message: "no file matches " + s.lister.pattern, Fix: fix})
	}
	return problems
}

func (r *reader) checkHeader(ctx context.Context) error {
	defer r.detach()
	if err := r.prepare(ctx); err != nil {
		return err
	}
	_, err := r.start()
	return err
}
