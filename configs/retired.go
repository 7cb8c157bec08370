package configs

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"nekoq/services/errs"
)

const keyAuthEnabled = "auth.enabled"

// retiredKeys are settings of earlier versions that are accepted and ignored, each with the reason.
var retiredKeys = map[string]string{
	keyAuthEnabled:     "whether authentication is enabled is stored with the data; use `nekoq auth enable` and `nekoq auth disable`",
	"state.trim_bytes": "the operating system reclaims the cached pages of the state file",
}

// handleRetired reports whether key is retired, and if so records it as ignored.
func (l *loader) handleRetired(key string, raw any, origin string) bool {
	if _, ok := retiredKeys[key]; !ok {
		return false
	}
	l.out.ignored[key] = origin
	if key != keyAuthEnabled {
		return true
	}

	// No release has ever started with auth.enabled = true. Ignoring it would leave a server open that
	// its operator meant to protect.
	l.problems = slices.DeleteFunc(l.problems, func(p Problem) bool { return p.Key == key }) // this layer overrides earlier ones
	if on, err := strconv.ParseBool(fmt.Sprint(raw)); on || err != nil {
		l.reject(key, origin, errs.New(errs.InvalidArgument,
			"%s = %v does not enable authentication: remove the setting and run `nekoq auth enable`; "+
				"auth.required = true rejects remote clients until then", key, raw).
			With(errs.Detail{Field: key, Value: fmt.Sprint(raw), Limit: "false"}))
	}
	return true
}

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
	for _, key := range slices.Sorted(maps.Keys(l.ignored)) {
		warnings = append(warnings, fmt.Sprintf("%s (%s) is ignored: %s", key, l.ignored[key], retiredKeys[key]))
	}
	if l.Cluster.Peer.JoinToken != "" && !l.Insecure {
		warnings = append(warnings,
			"cluster.join_token is ignored: only an insecure cluster uses it; add nodes to a secure cluster with `nekoq cluster invite`")
	}
	return warnings
}
