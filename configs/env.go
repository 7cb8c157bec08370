package configs

import (
	"regexp"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// linkEnv matches the variables that Kubernetes and Docker inject for a Service or a link whose name
// starts with nekoq.
var linkEnv = regexp.MustCompile(`^NEKOQ_+([A-Z0-9]+_)*(SERVICE_HOST|PORT|ENV)(_|$)`)

// envKey returns the key that a variable sets, or was probably meant to set.
func envKey(name string) (key string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(name, EnvPrefix)
	if !hasPrefix || slices.Contains(OtherEnv, name) || linkEnv.MatchString(name) {
		return "", false
	}

	key = strings.ToLower(strings.ReplaceAll(rest, "__", "."))
	return key, strings.Contains(key, ".") || isSection(key) || resembles(key, keyAuthEnabled) ||
		slices.ContainsFunc(Keys(), func(known string) bool { return resembles(key, known) })
}

// resembles reports whether a name without dots is a likely spelling of a key.
func resembles(name, key string) bool {
	// The section is missing, as in data_dir. Most single words, such as name, are too common to tell.
	section, last, _ := cutLast(key)
	if name == last && (strings.Contains(last, "_") || section == "node" || section == "cluster") {
		return true
	}

	// Typos seldom hit the first letter: modus is meant as mode, but home is not.
	const maxTypos = 2
	return strings.HasPrefix(name, key[:1]) && errs.Distance(name, strings.ReplaceAll(key, ".", "_"), maxTypos) <= maxTypos
}
