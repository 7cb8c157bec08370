package auth

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"nekoq/cmd/nekoq/internal/cli/syntax"
	areas "nekoq/warehouse/areas/api"
)

// keep takes the needs whose flags were not given from those of the stored role.
func (n *appNeeds) keep(f *pflag.FlagSet, stored appNeeds) {
	syntax.Keep(f, "area", &n.area, stored.area)
	syntax.Keep(f, "job-area", &n.jobArea, stored.jobArea)
	syntax.Keep(f, "manage-jobs", &n.jobs, stored.jobs)
	syntax.Keep(f, "work", &n.work, stored.work)
	syntax.Keep(f, "call", &n.call, stored.call)
	syntax.Keep(f, "config-group", &n.groups, stored.groups)
	syntax.Keep(f, "rule", &n.extra, stored.extra)

	syntax.Keep(f, "celery", &n.celery, stored.celery)
	syntax.Keep(f, "publish", &n.publish, stored.publish)
	syntax.Keep(f, "subscribe", &n.subscribe, stored.subscribe)
	syntax.Keep(f, "enqueue", &n.enqueue, stored.enqueue)
	syntax.Keep(f, "consume", &n.consume, stored.consume)
	syntax.Keep(f, "enqueue", &n.enqueueWithWrite, stored.enqueueWithWrite)
	syntax.Keep(f, "consume", &n.consumeWithWrite, stored.consumeWithWrite)
	syntax.Keep(f, "declare", &n.declare, stored.declare && n.hasMessaging())
}

// needsOf works out the flags that have produced a role, which stores only rules. Each rule suggests a need. That
// is accepted if the role has all rules that follow from it, so the result never allows more than the role does.
// The rules that remain are those of --rule.
func needsOf(name string, rules []string) appNeeds {
	needs := appNeeds{name: name, area: areas.Root}
	if found := namesIn(rules, "allow read,write service/", "/"+name); len(found) > 0 {
		needs.area = found[0]
	}
	for _, area := range namesIn(rules, "allow write worker/", "") {
		if !strings.Contains(area, "/") {
			if area != needs.areaOfJobs() { // the default follows a new --area
				needs.jobArea = area
			}
			break
		}
	}

	explained, _ := needs.rules()
	try := func(change func(*appNeeds)) {
		candidate := needs
		change(&candidate)
		implied, err := candidate.rules()
		added := without(implied, explained)
		if err == nil && len(added) > 0 && len(without(added, rules)) == 0 {
			needs, explained = candidate, implied
		}
	}
	tryEach := func(prefix, suffix string, list func(*appNeeds) *[]string) {
		for _, name := range namesIn(rules, prefix, suffix) {
			try(func(n *appNeeds) { *list(n) = append(slices.Clip(*list(n)), name) })
		}
	}

	for _, celery := range namesIn(rules, "allow write topic/reply.", ".pidbox") {
		try(func(n *appNeeds) { n.celery = celery })
	}
	tryEach("allow write topic/", "", func(n *appNeeds) *[]string { return &n.publish })
	tryEach("allow read topic/", "", func(n *appNeeds) *[]string { return &n.subscribe })
	tryEach("allow write queue/", "", func(n *appNeeds) *[]string { return &n.enqueueWithWrite })
	tryEach("allow read,write queue/", "", func(n *appNeeds) *[]string { return &n.consumeWithWrite })
	try(func(n *appNeeds) { n.declare = true })
	if needs.declare || needs.celery != "" { // write comes from that flag, and goes with it
		needs.enqueue, needs.enqueueWithWrite = needs.enqueueWithWrite, nil
		needs.consume, needs.consumeWithWrite = needs.consumeWithWrite, nil
	}
	tryEach("allow publish queue/", "", func(n *appNeeds) *[]string { return &n.enqueue })
	tryEach("allow read,consume queue/", "", func(n *appNeeds) *[]string { return &n.consume })

	tryEach("allow read service/"+needs.area+"/", "", func(n *appNeeds) *[]string { return &n.call })
	tryEach("allow read config/"+needs.area+"/", "/*", func(n *appNeeds) *[]string { return &n.groups })
	tryEach("allow write worker/"+needs.area+"/", "", func(n *appNeeds) *[]string { return &n.work })
	try(func(n *appNeeds) { n.jobs = true })

	needs.extra = without(rules, explained)
	return needs
}

// namesIn returns what lies between prefix and suffix in each rule that has both.
func namesIn(rules []string, prefix, suffix string) (names []string) {
	for _, rule := range rules {
		rest, hasPrefix := strings.CutPrefix(rule, prefix)
		if name, hasSuffix := strings.CutSuffix(rest, suffix); hasPrefix && hasSuffix {
			names = append(names, name)
		}
	}
	return names
}
