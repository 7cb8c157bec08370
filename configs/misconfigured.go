package configs

import (
	"maps"
	"slices"
)

// Misconfigured returns a warning for each setting that was given and has no effect, or not the intended one.
func (l *Loaded) Misconfigured() []string {
	warnings := l.Ignored()
	for _, key := range slices.Sorted(maps.Keys(l.unexpandedSecrets())) {
		warnings = append(warnings, describeUnexpanded(key))
	}
	return warnings
}

// Ignored returns a warning for each setting that was given and has no effect.
func (l *Loaded) Ignored() []string {
	var warnings []string
	if l.Cluster.Peer.JoinToken != "" && !l.Insecure {
		warnings = append(warnings,
			"cluster.join_token is ignored: only an insecure cluster uses it; add nodes to a secure cluster with `nekoq cluster invite`")
	}
	return warnings
}
