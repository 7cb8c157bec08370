package access

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

const rootArea = "default"

// areaTree returns the areas as the request sees them, or nil if the node has only the root.
func (s *Service) areaTree(ctx context.Context) Areas {
	if p := auth.FromContext(ctx); p.Areas != nil { // the request is a manifest, which may have created areas
		return p.Areas
	}
	return s.authorizer.currentAreas()
}

// sortedAreas returns the names of all areas of a tree, which may be nil.
func sortedAreas(tree Areas) []string {
	all := []string{rootArea}
	if tree != nil {
		all = append(all, tree.Below(rootArea)...)
	}
	slices.Sort(all)
	return all
}

// knownAreas returns the sorted names of the areas that a warning may reveal to the caller: those in which it
// has a permission, or all if it may change a role.
func (s *Service) knownAreas(ctx context.Context) []string {
	tree := s.areaTree(ctx)
	all := sortedAreas(tree)

	p := auth.FromContext(ctx)
	perms, err := s.authorizer.permissionsOf(s.store.directory(), &p)
	if s.IsOff() || isInternal(p.Door) || len(s.See(p, api.SetRole.Needs(&api.SetRoleRequest{})[0])) > 0 {
		return all
	}
	return slices.DeleteFunc(all, func(area string) bool {
		return area != rootArea && (err != nil || !mayUseArea(perms, &p, tree, area))
	})
}

func mayUseArea(perms *accesstable.Rights, p *auth.Principal, tree Areas, area string) bool {
	q := accesstable.Question{Door: p.Door, From: policy.AddressOf(p.Addr), Areas: tree}
	for _, q.Kind = range slices.DeleteFunc(policy.Kinds(), func(kind string) bool { return !policy.HasAreas(kind) }) {
		for _, q.Action = range []auth.Action{auth.Read, auth.Write, auth.Draft, auth.Admin} {
			for _, q.Names = range []policy.Span{policy.NameSpan(area), policy.PrefixSpan(area + "/")} {
				if len(perms.Within(&q)) > 0 {
					return true
				}
			}
		}
	}
	return false
}

// checkDenyRules rejects a new deny rule that denies nothing, because its author believes that something is protected.
// The rules that a role has already are not judged, so that it can still be applied and changed. For a token, role is "".
func (s *Service) checkDenyRules(ctx context.Context, role string, rules []policy.Rule) error {
	if !slices.ContainsFunc(rules, func(r policy.Rule) bool { return r.Deny }) {
		return nil
	}

	// This read also brings the areas of this node up to date, one of which another node may just have created.
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return err
	}
	stored, _ := d.Role(role)
	storedRules, _ := policy.ParseAll("rules", stored.Rules) // validated when they were stored
	areas := sortedAreas(s.areaTree(ctx))

	for i := range rules {
		r := &rules[i]
		if !r.DeniesNothing(areas) || slices.ContainsFunc(storedRules, func(old policy.Rule) bool { return old.Text == r.Text }) {
			continue
		}

		field := fmt.Sprintf("rules[%d]", i)
		help := "correct or remove it"
		if r.Area() != "" && !slices.Contains(areas, r.Area()) {
			help = "correct it, or create its area first"
		}
		return errs.New(errs.InvalidArgument, "%s: a deny rule must protect something, so %s: %s", field, help, r.Warning(areas)).
			With(errs.Detail{Field: field, Value: r.Text, Help: help})
	}
	return nil
}

// warningsOfRole leaves out the rules that allow something in the role's own area for jobs. "nekoq auth app" writes
// them for every application, whether or not it has jobs yet.
func warningsOfRole(role string, rules []policy.Rule, areas []string) []string {
	isOnOwnJobs := func(r policy.Rule) bool {
		isOwnArea := strings.HasSuffix("."+r.Area(), "."+role+".jobs")
		return isOwnArea && !r.Deny && !slices.Contains(areas, r.Area())
	}
	return warningsOf(slices.DeleteFunc(slices.Clone(rules), isOnOwnJobs), areas)
}

func warningsOf(rules []policy.Rule, areas []string) (warnings []string) {
	for i := range rules {
		if warning := rules[i].Warning(areas); warning != "" {
			warnings = append(warnings, warning)
		}
	}
	if warning := policy.QueueWarning(rules); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings
}

func (s *Service) explainRules(ctx context.Context, req *api.ExplainRequest) (*api.Explanations, error) {
	out := &api.Explanations{Rules: []api.Explanation{}}
	areas := s.knownAreas(ctx)
	for _, text := range req.Rules {
		r, err := policy.Parse("rule", text)
		if err != nil {
			out.Rules = append(out.Rules, api.Explanation{Error: errs.From(err).Message})
			continue
		}

		e := api.Explanation{Deny: r.Deny, Actions: r.Words(), Kind: r.Kind, Area: r.Area(), Via: r.Doors, Warning: r.Warning(areas)}
		e.Name, e.Match = r.Name()
		if e.Match == "range" {
			e.End = r.Names.To
		}
		for _, network := range r.From {
			e.From = append(e.From, network.String())
		}
		out.Rules = append(out.Rules, e)
	}
	return out, nil
}
