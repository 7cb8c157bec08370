package config

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"

	"nekoq/warehouse/config/api"
)

// canary is a canary release with the salt of its percentage.
type canary struct {
	*api.Gray
	salt string
}

// audience says for each of a list of canaries whether it selects a certain client: 1 if so, and otherwise 0.
type audience []byte

func (a audience) size() int { return bytes.Count(a, []byte{1}) }

func (a audience) and(b audience) audience {
	both := make(audience, len(a))
	for i := range both {
		both[i] = a[i] & b[i]
	}
	return both
}

// among returns the canaries that select the client.
func (a audience) among(canaries []canary) map[*api.Gray]bool {
	selected := map[*api.Gray]bool{}
	for i, g := range canaries {
		if a[i] == 1 {
			selected[g.Gray] = true
		}
	}
	return selected
}

// maxAudiences limits the combinations of canaries that are checked for one value in one area.
const maxAudiences = 256

// audiencesOf returns the combinations of canaries that some client can get, smallest first. Two canaries
// with the same labels thus always come together, and two that exclude each other never.
//
// If there are more than maxAudiences, it returns the smallest combination with each canary instead.
func audiencesOf(canaries []canary) []audience {
	attributes := attributesOf(canaries)
	all := []audience{everyone(len(canaries))}
	for _, choices := range attributes {
		var next []audience
		for _, a := range all {
			for _, choice := range choices {
				next = append(next, a.and(choice))
			}
		}
		all = distinct(next)
		if len(all) > maxAudiences {
			return smallestAudiences(len(canaries), attributes)
		}
	}
	return all
}

// audiencesCost estimates the steps that audiencesOf takes.
func audiencesCost(canaries []canary) int {
	values := 0
	for _, g := range canaries {
		values += 2 + 2*len(g.Rule.IPs)
		for _, accepted := range g.Rule.Labels {
			values += 1 + len(accepted)
		}
	}
	return values * (values + maxAudiences*len(canaries))
}

func everyone(canaries int) audience { return bytes.Repeat([]byte{1}, canaries) }

// distinct sorts audiences by size and removes duplicates.
func distinct(all []audience) []audience {
	slices.SortFunc(all, func(a, b audience) int {
		if a.size() != b.size() {
			return a.size() - b.size()
		}
		return bytes.Compare(a, b)
	})
	return slices.CompactFunc(all, func(a, b audience) bool { return bytes.Equal(a, b) })
}

// smallestAudiences returns a smallest audience with each canary, and the smallest of all.
func smallestAudiences(canaries int, attributes [][]audience) []audience {
	smallestWith := func(accepts func(audience) bool) audience {
		a := everyone(canaries)
		for _, choices := range attributes {
			if i := slices.IndexFunc(choices, accepts); i >= 0 {
				a = a.and(choices[i])
			}
		}
		return a
	}

	all := []audience{smallestWith(func(audience) bool { return true })}
	for i := range canaries {
		all = append(all, smallestWith(func(choice audience) bool { return choice[i] == 1 }))
	}
	return distinct(all)
}

// attributesOf lists the independent attributes of a client that the rules test: its address, each label, and
// its hash for each percentage. For each, it returns the canaries that the attribute's values leave possible.
func attributesOf(canaries []canary) [][]audience {
	labels := map[string][]string{}
	percents := map[string][]float64{} // by salt
	for _, g := range canaries {
		for name, values := range g.Rule.Labels {
			labels[name] = append(labels[name], values...)
		}
		if g.Rule.Percent != 0 {
			percents[g.salt] = append(percents[g.salt], g.Rule.Percent)
		}
	}

	attributes := [][]audience{addressChoices(canaries)}
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		attributes = append(attributes, labelChoices(canaries, name, labels[name]))
	}
	for _, salt := range slices.Sorted(maps.Keys(percents)) {
		attributes = append(attributes, choicesOf(len(canaries), append(percents[salt], 100), func(i int, percentile float64) bool {
			g := canaries[i]
			return g.salt != salt || g.Rule.Percent == 0 || g.Rule.Percent >= percentile
		}))
	}
	return attributes
}

// choicesOf returns the distinct audiences that the values of one attribute leave.
func choicesOf[V any](canaries int, values []V, accepts func(canary int, value V) bool) []audience {
	choices := make([]audience, len(values))
	for v, value := range values {
		choices[v] = make(audience, canaries)
		for i := range canaries {
			if accepts(i, value) {
				choices[v][i] = 1
			}
		}
	}
	return distinct(choices)
}

func labelChoices(canaries []canary, name string, values []string) []audience {
	candidates := []*string{nil} // a client without the label
	for i := range values {
		candidates = append(candidates, &values[i])
	}
	return choicesOf(len(canaries), candidates, func(i int, value *string) bool {
		accepted, tested := canaries[i].Rule.Labels[name]
		return !tested || (value != nil && slices.Contains(accepted, *value))
	})
}

// addressChoices tries the addresses at which a range begins or has just ended, since nothing changes between them.
func addressChoices(canaries []canary) []audience {
	ranges := make([][][2]netip.Addr, len(canaries))
	candidates := []netip.Addr{{}} // a client whose address is unknown
	for i, g := range canaries {
		ranges[i] = g.Rule.Ranges()
		for _, r := range ranges[i] {
			candidates = append(candidates, r[0], r[1].Next())
		}
	}
	return choicesOf(len(canaries), candidates, func(i int, address netip.Addr) bool {
		contains := func(r [2]netip.Addr) bool { return !address.Less(r[0]) && !r[1].Less(address) }
		return len(ranges[i]) == 0 || slices.ContainsFunc(ranges[i], contains)
	})
}
