package rabbitmq

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
	"nekoq/services/migration/migrationtable"
)

// createdType tracks the definitions that the migration has created, by keyOf. It deletes no others.
// A binding is tracked only once NekoQ has it, whoever created it, so that its absence shows a client's unbind.
const createdType = "definition"

func keyOf(d api.Definition) string {
	if d.Kind != api.BindingDefinition {
		return d.Kind + " " + d.Name
	}
	return fmt.Sprintf("%s %.16x", d.Kind, sha256.Sum256(encode(d)))
}

func sourceOf(binding api.Definition) string { return api.ExchangeDefinition + " " + binding.Name }

func destinationOf(binding api.Definition) string {
	if binding.ToExchange {
		return api.ExchangeDefinition + " " + binding.Destination
	}
	return api.QueueDefinition + " " + binding.Destination
}

// nameOf returns the name in the report.
func nameOf(d api.Definition) string {
	if d.Kind != api.BindingDefinition {
		return d.Name
	}
	return fmt.Sprintf("%s -> %s (%s)", d.Name, destinationOf(d), d.Key)
}

func isBuiltin(d api.Definition) bool {
	return d.Kind == api.ExchangeDefinition && builtinExchanges[vhost.Local(d.Name)] != ""
}

func encode(d api.Definition) []byte {
	text, _ := json.Marshal(d) // its arguments came from json.Marshal
	return text
}

func readCreated(run *migrate.Run) (map[string]api.Definition, error) {
	created := map[string]api.Definition{}
	for key, text := range run.Tracked(createdType) {
		var d api.Definition
		if err := json.Unmarshal(text, &d); err != nil {
			return nil, errs.New(errs.FailedPrecond, "the migration's record of %q is invalid: %v", key, err)
		}
		created[key] = d
	}
	return created, nil
}

// compareQueues returns a result for each queue, at its index.
func compareQueues(ctx context.Context, run *migrate.Run, queues []*queue) (api.Comparison, error) {
	definitions := make([]api.Definition, len(queues))
	for i, q := range queues {
		definitions[i] = q.definition()
	}
	return compare(ctx, run, definitions...)
}

func compare(ctx context.Context, run *migrate.Run, definitions ...api.Definition) (all api.Comparison, _ error) {
	for chunk := range slices.Chunk(definitions, api.MaxImport) {
		c, err := migrate.Call(ctx, run, &api.CompareDefinitions, &api.CompareDefinitionsRequest{Definitions: chunk})
		if err != nil {
			return all, err
		}
		c.Results = append(all.Results, c.Results...)
		all = *c
	}
	return all, nil
}

// plan compares a snapshot with NekoQ.
type plan struct {
	wanted      map[string]api.Definition // those that NekoQ supports
	created     map[string]api.Definition
	states      map[string]string // of the wanted ones in NekoQ
	differences []difference      // in the order of the snapshot

	maxMessageBytes, freeQueues int
}

type difference struct {
	api.Definition
	api.DefinitionStatus
}

// newPlan reports what NekoQ does not support, and removes those queues from the snapshot.
func newPlan(ctx context.Context, run *migrate.Run, snap *snapshot) (*plan, error) {
	c, err := compare(ctx, run, snap.definitions...)
	if err != nil {
		return nil, err
	}
	p := &plan{wanted: map[string]api.Definition{}, states: map[string]string{}, maxMessageBytes: c.MaxMessageBytes, freeQueues: c.FreeQueues}
	if p.created, err = readCreated(run); err != nil {
		return nil, err
	}

	for i, d := range snap.definitions {
		switch status, key := c.Results[i], keyOf(d); {
		case p.wants(key): // two bindings that differ only in the types of their arguments
		case status.State == api.DefinitionUnsupported:
			run.Report.Leave(d.Kind, nameOf(d), "%s", status.Reason)
		case d.Kind == api.BindingDefinition && !p.wants(destinationOf(d)): // that was reported, or has just been deleted
		case d.Kind == api.BindingDefinition && !p.wants(sourceOf(d)):
			run.Report.Leave(d.Kind, nameOf(d), "its exchange does not move")
		case status.State == api.DefinitionMissing && p.wasUnbound(d) && !predatesHosts(run):
			p.wanted[key] = d
			run.Report.Change(d.Kind, nameOf(d), "a client has removed it in NekoQ; what it routes in RabbitMQ still moves")
		default:
			p.wanted[key], p.states[key] = d, status.State
			if status.State != api.DefinitionEqual {
				p.differences = append(p.differences, difference{d, status})
			}
			if status.State == api.DefinitionOutdated && !p.owns(key) {
				run.Report.Change(d.Kind, d.Name, "it exists in NekoQ with the same declaration, and gets RabbitMQ's policy and defaults")
			}
		}
	}

	snap.queues = slices.DeleteFunc(snap.queues, func(q *queue) bool { return !p.wants(keyOf(q.definition())) })
	return p, nil
}

func (p *plan) wants(key string) bool { return p.wanted[key].Kind != "" }
func (p *plan) owns(key string) bool  { return p.created[key].Kind != "" }

// wasUnbound reports whether a missing binding was removed on its own, and not with one of its ends.
// An auto-delete exchange goes with its last binding.
func (p *plan) wasUnbound(d api.Definition) bool {
	exists := func(key string) bool {
		return p.states[key] == api.DefinitionEqual || p.states[key] == api.DefinitionOutdated
	}
	if d.Kind != api.BindingDefinition || !p.owns(keyOf(d)) || !exists(destinationOf(d)) {
		return false
	}

	source := sourceOf(d)
	wasAutoDeleted := p.states[source] == api.DefinitionMissing && p.wanted[source].AutoDelete
	return exists(source) || wasAutoDeleted
}

func (p *plan) count(report *migrate.Report) {
	counts := map[string]int64{}
	for _, d := range p.wanted {
		if !isBuiltin(d) {
			counts[d.Kind]++
		}
	}
	for _, kind := range []string{api.ExchangeDefinition, api.QueueDefinition, api.BindingDefinition} {
		report.Move(kind+"s", counts[kind])
	}
}

// check rejects a plan that conflicts with NekoQ's own objects, or exceeds its limits.
func (p *plan) check() error {
	queues, bytes := 0, 0
	for _, d := range p.differences {
		if d.State == api.DefinitionConflicting && !p.owns(keyOf(d.Definition)) {
			return d.conflict()
		}
		if d.State == api.DefinitionMissing && d.Kind == api.QueueDefinition {
			queues++
		}
	}
	for key, d := range p.wanted {
		bytes += len(migration.RabbitMQ+createdType+key) + len(encode(d))
	}

	switch {
	case queues > p.freeQueues:
		return errs.New(errs.FailedPrecond, "RabbitMQ has %d new queues, but NekoQ has room for %d; delete unused ones", queues, p.freeQueues)
	case len(p.wanted) > migrationtable.MaxObjects || bytes > migrationtable.MaxObjectBytes:
		return errs.New(errs.FailedPrecond, "RabbitMQ has %d exchanges, queues and bindings of %d bytes, and the limits are %d and %d; delete unused ones",
			len(p.wanted), bytes, migrationtable.MaxObjects, migrationtable.MaxObjectBytes)
	}
	return nil
}

func (d *difference) conflict() error {
	return errs.New(errs.FailedPrecond, "the %s %q already exists in NekoQ, and differs: %q; delete it on one side", d.Kind, nameOf(d.Definition), d.Reason)
}

// obsolete returns what the migration has created, and RabbitMQ no longer has.
func (p *plan) obsolete() (definitions []api.Definition) {
	for _, key := range slices.Sorted(maps.Keys(p.created)) {
		if !p.wants(key) {
			definitions = append(definitions, p.created[key])
		}
	}
	return definitions
}

// replaced returns the copies of what was deleted in RabbitMQ and declared differently, after the bindings that
// would prevent their removal.
func (p *plan) replaced() (definitions []api.Definition) {
	conflicts := map[string]api.Definition{}
	for _, d := range p.differences {
		key := keyOf(d.Definition)
		if d.State == api.DefinitionConflicting {
			conflicts[key] = p.created[key]
		}
	}
	for _, d := range p.created {
		if _, conflicting := conflicts[sourceOf(d)]; conflicting && d.Kind == api.BindingDefinition {
			definitions = append(definitions, d)
		}
	}
	return slices.AppendSeq(definitions, maps.Values(conflicts))
}

// syncTopology gives NekoQ the snapshot's definitions and policies. It adds before it removes, so that messages stay routable.
func (s *source) syncTopology(ctx context.Context, run *migrate.Run, snap *snapshot, p *plan) (err error) {
	if replaced := p.replaced(); len(replaced) > 0 {
		if err := p.forgetBindings(ctx, run, replaced); err != nil {
			return err
		}
		if _, err := converge(ctx, run, replaced, api.DefinitionMissing); err != nil {
			return err
		}
		if p, err = newPlan(ctx, run, snap); err != nil {
			return err
		}
	}

	// A policy may dead-letter messages at once, so their route comes first. Into empty hosts, the other order is faster.
	var before, after []difference
	for _, d := range p.differences {
		if d.State != api.DefinitionOutdated && (s.merge || len(p.created) > 0) {
			before = append(before, d)
		} else {
			after = append(after, d)
		}
	}
	if err := p.create(ctx, run, before); err != nil {
		return err
	}
	for host, policies := range snap.policies {
		if err := syncPolicies(ctx, run, host, policies); err != nil {
			return err
		}
	}
	if err := p.create(ctx, run, after); err != nil {
		return err
	}
	if err := p.trackBindings(ctx, run); err != nil {
		return err
	}
	return p.removeObsolete(ctx, run)
}

func (p *plan) trackBindings(ctx context.Context, run *migrate.Run) error {
	var bindings []migrate.Object
	for key, d := range p.wanted {
		if d.Kind == api.BindingDefinition && !p.owns(key) {
			bindings = append(bindings, migrate.Object{Type: createdType, Name: key, Data: encode(d)})
		}
	}
	return run.Track(ctx, bindings...)
}

// forgetBindings precedes their import or replacement, so that an interruption does not pass for an unbind.
func (p *plan) forgetBindings(ctx context.Context, run *migrate.Run, definitions []api.Definition) error {
	var keys []string
	for _, d := range definitions {
		if key := keyOf(d); d.Kind == api.BindingDefinition && p.owns(key) && p.wants(key) {
			keys = append(keys, key)
			delete(p.created, key)
		}
	}
	return run.Untrack(ctx, createdType, keys...)
}

func (p *plan) create(ctx context.Context, run *migrate.Run, differences []difference) error {
	var changes []api.Definition
	var created []migrate.Object
	for _, d := range differences {
		if d.State == api.DefinitionConflicting {
			return d.conflict()
		}
		if d.State == api.DefinitionMissing && d.Kind != api.BindingDefinition && !isBuiltin(d.Definition) {
			created = append(created, migrate.Object{Type: createdType, Name: keyOf(d.Definition), Data: encode(d.Definition)})
		}
		changes = append(changes, d.Definition)
	}
	if err := p.forgetBindings(ctx, run, changes); err != nil {
		return err
	}
	if err := run.Track(ctx, created...); err != nil {
		return err
	}

	rest, err := converge(ctx, run, changes, api.DefinitionEqual)
	if err == nil && len(rest) > 0 {
		return errs.New(errs.Unavailable, "a client of NekoQ has changed the %s %q during its import", rest[0].Kind, nameOf(rest[0]))
	}
	return err
}

// removeObsolete deletes the obsolete objects that are unused, and gives up the others. A temporary queue vanishes
// from RabbitMQ when its consumer moves to NekoQ, so a binding goes only with its destination, unless that stays.
func (p *plan) removeObsolete(ctx context.Context, run *migrate.Run) error {
	var keys []string
	var removals []api.Definition
	for _, d := range p.obsolete() {
		keys = append(keys, keyOf(d))
		if d.Kind != api.BindingDefinition || p.wants(destinationOf(d)) {
			removals = append(removals, d)
		}
	}

	kept, err := converge(ctx, run, removals, api.DefinitionMissing)
	if err != nil {
		return err
	}
	for _, d := range kept {
		run.Report.Change(d.Kind, nameOf(d), "it stays in NekoQ, where it has messages or is in use")
	}
	return run.Untrack(ctx, createdType, keys...)
}

// converge imports or removes definitions until they reach a state or make no progress, and returns the rest.
func converge(ctx context.Context, run *migrate.Run, definitions []api.Definition, state string) ([]api.Definition, error) {
	var rest []api.Definition
	done := 0
	for chunk := range slices.Chunk(definitions, api.MaxImport) {
		req := &api.ImportDefinitionsRequest{Remove: state == api.DefinitionMissing, Definitions: chunk}
		if _, err := migrate.Commit(ctx, run, &api.ImportDefinitions, req, &req.Fence); err != nil {
			return nil, err
		}

		c, err := compare(ctx, run, chunk...)
		if err != nil {
			return nil, err
		}
		for i, d := range chunk {
			if c.Results[i].State != state {
				rest = append(rest, d)
			}
		}
		if done += len(chunk); done < len(definitions) {
			run.Progress("%d of %d exchanges, queues and bindings", done, len(definitions))
		}
	}

	if len(rest) == len(definitions) {
		return rest, nil
	}
	return converge(ctx, run, rest, state)
}
