package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/rabbitpolicy"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

// policyType tracks the policies that the migration has created, by policyKey. It changes no others.
const policyType = "policy"

func policyKey(id api.PolicyID) string {
	return fmt.Sprintf("%t %s", id.Operator, vhost.Join(id.VirtualHost, id.Name))
}

// translate returns the policies for one of NekoQ's virtual hosts, by falling priority.
func (ps *policies) translate(host string) (translated []api.Policy) {
	for i, p := range slices.Concat(ps.user, ps.operator) {
		if spec := ps.specOf(p); spec.ApplyTo != "" {
			translated = append(translated, api.Policy{PolicyID: api.PolicyID{VirtualHost: host, Name: p.Name, Operator: i >= len(ps.user)}, PolicySpec: spec})
		}
	}
	return translated
}

// specOf omits unknown keys. Keys also decide which types of queues a policy covers, differently in each version
// of RabbitMQ, so ApplyTo may have to say that instead. It is empty if the policy covers nothing that moves.
func (ps *policies) specOf(p *policy) api.PolicySpec {
	coverage := func(applyTo string, definition arguments, version int) (covers [3]bool) {
		for i, queueType := range []string{classic, quorum, ""} {
			covers[i] = rabbitpolicy.Covers(applyTo, definition, queueType, version)
		}
		return covers
	}
	applyTo := p.ApplyTo
	definition := maps.Clone(p.Definition)
	want := coverage(p.ApplyTo, p.Definition, ps.majorVersion)
	maps.DeleteFunc(definition, func(key string, _ any) bool { return !rabbitpolicy.IsKnown(key) })

	if coverage(applyTo, definition, 4 /* as in NekoQ */) != want || want == [3]bool{} {
		maps.DeleteFunc(definition, func(key string, _ any) bool { return rabbitpolicy.IsAboutStorage(key) })
		switch {
		case want[0] && want[1]:
		case want[0]:
			applyTo = "classic_queues"
		case want[1]:
			applyTo = "quorum_queues"
		default:
			applyTo = ""
		}
	}
	if len(definition) == 0 { // it must still hide the policies of lower priority
		definition = arguments{"queue-version": json.Number("2")}
	}
	return api.PolicySpec{Pattern: p.Pattern, ApplyTo: applyTo, Priority: int64(p.Priority), Definition: definition.encode()}
}

// policyDiff has the policies to set and to delete in a virtual host. In this order, none applies for a moment
// where another should.
type policyDiff struct {
	set, obsolete []api.Policy
	foreign       []api.Policy // NekoQ's own
}

func comparePolicies(ctx context.Context, run *migrate.Run, host string, wanted []api.Policy) (diff policyDiff, _ error) {
	list, err := migrate.Call(ctx, run, &api.ListPolicies, &api.ListPoliciesRequest{VirtualHost: host})
	if err != nil {
		return policyDiff{set: wanted}, migrate.IgnoreNotFound(err)
	}
	stored := map[api.PolicyID]api.Policy{}
	tracked := run.Tracked(policyType)
	for _, p := range list.Policies {
		stored[p.PolicyID] = p
	}

	for _, p := range wanted {
		old, exists := stored[p.PolicyID]
		delete(stored, p.PolicyID)
		switch _, owned := tracked[policyKey(p.PolicyID)]; {
		case exists && reflect.DeepEqual(decoded(old.PolicySpec), decoded(p.PolicySpec)):
		case exists && !owned:
			return diff, errs.New(errs.FailedPrecond, "the policy %q already exists in NekoQ's virtual host %q, and differs; delete it on one side", p.Name, host)
		default:
			diff.set = append(diff.set, p)
		}
	}
	for id, p := range stored {
		if _, owned := tracked[policyKey(id)]; owned {
			diff.obsolete = append(diff.obsolete, p)
		} else {
			diff.foreign = append(diff.foreign, p)
		}
	}
	slices.SortFunc(diff.obsolete, func(a, b api.Policy) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(b.Name, a.Name))
	})
	return diff, nil
}

// decoded returns a value that does not depend on the order and spelling of the definition's JSON.
func decoded(spec api.PolicySpec) (value any) {
	text, _ := json.Marshal(spec) // its definition is valid
	_ = json.Unmarshal(text, &value)
	return value
}

func syncPolicies(ctx context.Context, run *migrate.Run, host string, wanted []api.Policy) error {
	diff, err := comparePolicies(ctx, run, host, wanted)
	for _, p := range diff.set {
		if err == nil {
			err = run.Track(ctx, migrate.Object{Type: policyType, Name: policyKey(p.PolicyID)})
		}
		if err == nil {
			_, err = migrate.Call(ctx, run, &api.SetPolicy, &api.SetPolicyRequest{PolicyID: p.PolicyID, PolicySpec: p.PolicySpec})
		}
		if errs.Has(err, errs.InvalidArgument) {
			return errs.New(errs.FailedPrecond, "NekoQ rejects the policy %q of the virtual host %q: %s", p.Name, host, errs.From(err).Message)
		}
	}
	for _, p := range diff.obsolete {
		if err == nil {
			_, err = migrate.Call(ctx, run, &api.DeletePolicy, &api.DeletePolicyRequest{PolicyID: p.PolicyID})
		}
		if migrate.IgnoreNotFound(err) == nil {
			err = run.Untrack(ctx, policyType, policyKey(p.PolicyID))
		}
	}
	return err
}

// checkPolicies counts the policies and rejects conflicts. It returns those that differ.
func checkPolicies(ctx context.Context, run *migrate.Run, snap *snapshot) (different []api.Policy, _ error) {
	count := 0
	for _, host := range slices.Sorted(maps.Keys(snap.policies)) {
		diff, err := comparePolicies(ctx, run, host, snap.policies[host])
		if err != nil {
			return nil, err
		}
		count += len(snap.policies[host])
		different = slices.Concat(different, diff.set, diff.obsolete)
	}
	run.Report.Move("policies", int64(count))
	return different, nil
}
