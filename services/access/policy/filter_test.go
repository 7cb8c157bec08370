package policy

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// paths returns every text of up to depth levels, with # only at the end.
func paths(depth int, levels ...string) (all []string) {
	for _, first := range levels {
		all = append(all, first)
		if depth == 1 || first == "#" {
			continue
		}
		for _, rest := range paths(depth-1, levels...) {
			all = append(all, first+"/"+rest)
		}
	}
	return all
}

// matchedBy is a second implementation of MQTT's matching.
func matchedBy(filter string, topics []string) []bool {
	pattern := regexp.MustCompile("^" + strings.NewReplacer("$", `\$`, "+", "[^/]*", "/#", "(/.*)?", "#", ".*").Replace(filter) + "$")
	matched := make([]bool, len(topics))
	for i, topic := range topics {
		matched[i] = pattern.MatchString(topic) && (filter[0] == '$' || !strings.HasPrefix(topic, "$"))
	}
	return matched
}

func TestFiltersCompareAsTheirTopicsDo(t *testing.T) {
	topics := paths(4, "", "a", "$s", "other")
	matched := map[string][]bool{}
	for _, filter := range paths(3, "", "a", "$s", "+", "#")[1:] {
		matched[filter] = matchedBy(filter, topics)
	}

	for filter, inRule := range matched {
		rule, err := Parse("rule", "allow read mqtt/"+filter)
		require.NoError(t, err)
		for asked, inQuestion := range matched {
			var hasCommon, hasOthers bool
			for i := range topics {
				hasCommon = hasCommon || (inQuestion[i] && inRule[i])
				hasOthers = hasOthers || (inQuestion[i] && !inRule[i])
			}

			got := rule.match(asked, values{})
			require.Equal(t, hasCommon, got >= someTopics, "%s and %s", filter, asked)
			if filter != "+/#" || asked != "#" { // two spellings of everything, which count as overlapping
				require.Equal(t, !hasOthers, got == allTopics, "%s and %s", filter, asked)
			}
		}
	}
}

func TestPlaceholders(t *testing.T) {
	for _, c := range []struct {
		filter, value, asked string
		allows, denies       bool
	}{
		{"d/%c/#", "a", "d/a/x", true, true},
		{"d/%c/#", "a", "d/ab/x", false, false},
		{"d/x-%c.%c", "a", "d/x-a.a", true, true},
		{"d/%c", "%u", "d/%u", true, true},
		{"d/%c", "*", "d/b", false, false},
		{"d/100%/%%%c", "a", "d/100%/%a", true, true},
		{"d/%c/#", "+", "d/b/x", false, true},
		{"d/%c", "#", "d/b/x", false, true},
		{"d/%c/cmd", "b/x", "d/b/x/cmd", false, true},
		{"d/%c/cmd", "b/x", "e/b/x/cmd", false, false},
		{"d/%c/cmd", "b/x", "#", false, true},
		{"d/%c", "", "d/", false, true},
		{"%c/#", "$SYS", "$SYS/x", false, true},
		{"$SYS/%c", "a", "$SYS/a", true, true},
	} {
		for placeholder, v := range map[string]values{"%c": valuesOf("other", c.value), "%u": valuesOf(c.value, "other")} {
			for verb, want := range map[string]bool{"allow": c.allows, "deny": c.denies} {
				rule, err := Parse("rule", verb+" read mqtt/"+strings.ReplaceAll(c.filter, "%c", placeholder))
				require.NoError(t, err)
				require.Equal(t, want, rule.match(c.asked, v) != noTopics, "%s: %+v", rule.Text, c)
			}
		}
	}
}

func TestSyntaxOfFilters(t *testing.T) {
	for text, problem := range map[string]string{
		"read mqtt/":           "mqtt alone",
		"read mqtt/a/#/b":      "# the last one",
		"read mqtt/a b":        "double quotes",
		"read mqtt/a+":         "+ is a whole level",
		"read mqtt/$share/g/a": "without $share",
		"read mqtt/$queue/q":   "queue/NAME",
		"delete mqtt/a":        "only read and write",
		"read,admin mqtt":      "only read and write",
	} {
		_, err := Parse("rule", "deny "+text)
		require.ErrorContains(t, err, problem, text)
	}

	for resource, warning := range map[string]string{
		"mqtt/*":             `did you mean "mqtt/#"`,
		"mqtt/a/>":           `did you mean "mqtt/a/#"`,
		"mqtt/a/":            `did you mean "mqtt/a/#"`,
		"mqtt/a/*/b":         "takes * literally",
		"mqtt/a/${clientid}": "%c for the client ID",
	} {
		rule, err := Parse("rule", "deny * "+resource)
		require.NoError(t, err)
		require.Contains(t, rule.Warning(nil), warning)
	}

	for _, sound := range []string{"mqtt", "mqtt/a..b/# via nats", `mqtt/"a  b/+"`, "mqtt//a"} {
		rule, err := Parse("rule", "deny * "+sound)
		require.NoError(t, err)
		require.Empty(t, rule.Warning(nil))
	}
}
