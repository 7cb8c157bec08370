package alerts

import (
	"context"
	"fmt"
	"time"

	"nekoq/services/alerts/api"
	"nekoq/services/console"
)

// missingPatience is how long a rule's target may be missing before that needs attention. A deployment may well
// set a rule before it creates the queue, but a rule with a misspelt or renamed target would stay silent for ever.
const missingPatience = 10 * time.Minute

// missingTarget is a target that a rule names, and that does not exist.
type missingTarget struct {
	absence string // completes the sentence "It watches nothing, because …"
	since   time.Time
}

// noteTarget records whether the target of a rule was missing from its latest reading.
func (s *Service) noteTarget(name string, rule *api.Rule, reading Reading) {
	isAbsent := rule.Target != "" && reading.Complete && len(reading.Targets) == 0
	if isAbsent || reading.TargetMissing {
		s.missing.LoadOrStore(name, missingTarget{absence: describeAbsence(rule), since: s.deps.Clock.Now()})
	} else {
		s.missing.Delete(name)
	}
}

func describeAbsence(rule *api.Rule) string {
	switch spec := conditionSpecs[rule.On]; {
	case !spec.usesSpans:
		return fmt.Sprintf("the %s %q does not exist", spec.target, rule.Target)
	case rule.Operation == "":
		return fmt.Sprintf("the service %q has had no requests for a week", rule.Target)
	case rule.Target == "":
		return fmt.Sprintf("no service has sent spans of the operation %q for a week", rule.Operation)
	}
	return fmt.Sprintf("the service %q has sent no spans of the operation %q for a week", rule.Target, rule.Operation)
}

func (s *Service) missingTargetNotices(context.Context) (notices []console.Notice) {
	for rule, value := range s.missing.Range {
		missing := value.(missingTarget)
		if s.deps.Clock.Now().Sub(missing.since) < missingPatience {
			continue
		}

		n := notice(codeTargetMissing, rule.(string), "watches nothing, because "+missing.absence, "Correct the rule's target, or delete the rule")
		n.Since = missing.since.UTC().Truncate(time.Second)
		notices = append(notices, n)
	}
	return notices
}
