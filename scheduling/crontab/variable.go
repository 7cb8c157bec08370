package crontab

import (
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
)

type variable struct{ name, value string }

// assignment matches NAME=VALUE. The name may be quoted.
var assignment = lazyregexp.New(`^(?:"([^"=]+)"|'([^'=]+)'|([^\s"'=][^\s=]*))\s*=\s*(.*?)\s*$`)

// parseVariable parses NAME=VALUE. Quotes around the whole value preserve its leading and trailing
// spaces. The value has no expansions or escapes, and # does not start a comment.
func parseVariable(line string) (v variable, ok bool) {
	m := assignment().FindStringSubmatch(line)
	if m == nil {
		return v, false
	}
	v = variable{m[1] + m[2] + m[3], m[4]}
	if !strings.HasPrefix(v.value, `"`) && !strings.HasPrefix(v.value, "'") {
		return v, true
	}

	value, rest, closed := strings.Cut(v.value[1:], v.value[:1])
	return variable{v.name, value}, closed && rest == ""
}

// environment holds the variables of a crontab. Names are unique.
type environment []variable

func (env environment) with(v variable) environment {
	return append(slices.DeleteFunc(env, func(old variable) bool { return old.name == v.name }), v)
}

func (env environment) get(name string) string {
	for _, v := range env {
		if v.name == name {
			return v.value
		}
	}
	return ""
}
