package invocation

import (
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/unexpanded"
)

// Variable returns an environment variable, or "". It resolves the references of definition files.
func (s *State) Variable(name string) string { return s.Getenv(name, "") }

// Warn prints warnings about the command's input to standard error.
func (s *State) Warn(warnings []string) {
	for _, warning := range warnings {
		s.Notef("warning: %s", output.Neutralize(warning))
	}
}

// WarnOfSecrets prints the warnings about the secrets of a file, unless applying it has failed with an error that
// says the same. Only the cluster can tell, because it accepts a secret such as ${NAME} if that is stored already.
func (s *State) WarnOfSecrets(warnings []string, applyErr error) {
	if !unexpanded.IsRejection(applyErr) {
		s.Warn(warnings)
	}
}
