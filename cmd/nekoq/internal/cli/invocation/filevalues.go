package invocation

import "nekoq/cmd/nekoq/internal/cli/output"

// Variable returns an environment variable, or "". It resolves the references of definition files.
func (s *State) Variable(name string) string { return s.Getenv(name, "") }

// Warn prints warnings about the command's input to standard error.
func (s *State) Warn(warnings []string) {
	for _, warning := range warnings {
		s.Notef("warning: %s", output.Neutralize(warning))
	}
}
