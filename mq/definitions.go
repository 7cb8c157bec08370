package mq

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/definitions"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/replica"
)

// importBatch is how many commands of an import are under way together, and so share log entries.
const importBatch = 64

func (s *Service) importDefinitionsFile(ctx context.Context, req *api.ImportDefinitionsFileRequest) (*api.DefinitionsImported, error) {
	scratch := memory.NewScratch(ctx)
	defer scratch.Release()
	if err := scratch.Grow(definitions.ParseCost * len(req.File)); err != nil {
		return nil, err
	}

	file, err := definitions.Parse(req.File)
	if err != nil {
		return nil, err
	}
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return nil, err
	}
	plan, err := file.Plan(topo, req.VirtualHost)
	if err != nil {
		return nil, err
	}

	for host := range plan.Hosts {
		if err := s.requireAdministrator(ctx, host); err != nil {
			return nil, err
		}
	}
	if err := s.accounts.Check(ctx, &plan.Accounts, plan.NewHosts()); err != nil {
		return nil, err
	}

	im := &definitionsImport{Service: s, plan: plan}
	err = im.apply(replica.Continued(ctx))
	if im.changed > 0 {
		err = replica.Partial(err, "%d objects were imported (import the file again)", im.changed)
	}
	return &api.DefinitionsImported{Changed: im.changed, Warnings: plan.Warnings}, err
}

// requireAdministrator needs no permission on the objects, because an administrator can grant those.
func (s *Service) requireAdministrator(ctx context.Context, host string) error {
	return auth.Require(ctx, s.auth, []auth.Demand{rabbitmq.OnTag(rabbitmq.Administrator), api.OnVirtualHost(auth.Admin, host)})
}

type definitionsImport struct {
	*Service

	mu      sync.Mutex // guards changed and the plan's warnings
	plan    *definitions.Plan
	changed int
}

// apply sets the accounts last, because they may take the caller's own permissions away. In a host with queues, the
// policies also wait for the bindings, because a new limit dead-letters messages at once.
func (im *definitionsImport) apply(ctx context.Context) error {
	hosts := slices.Sorted(maps.Keys(im.plan.Hosts))
	for batch := range slices.Chunk(hosts, importBatch) { // one by one, since each changes the caller's roles
		if err := im.setHosts(ctx, batch); err != nil {
			return err
		}
	}

	var empty, inUse []string
	for _, host := range hosts {
		if hasQueues(im.topology(), host) {
			inUse = append(inUse, host)
		} else {
			empty = append(empty, host)
		}
	}

	if err := inBatches(ctx, empty, im.setPolicies); err != nil {
		return err
	}
	for _, objects := range [][]*api.Definition{im.plan.Objects, im.plan.Bindings} {
		if err := inBatches(ctx, objects, im.declare); err != nil {
			return err
		}
	}
	if err := inBatches(ctx, inUse, im.setPolicies); err != nil {
		return err
	}
	if err := im.setLateQueueLimits(ctx); err != nil {
		return err
	}

	result, err := im.accounts.Set(ctx, &im.plan.Accounts)
	if err == nil {
		im.changed += result.Created + result.Changed
		im.plan.Warnings = append(result.Warnings, im.plan.Warnings...)
	}
	return err
}

func hasQueues(topo *topology.Topology, host string) bool {
	for range topo.QueuesIn(host) {
		return true
	}
	return false
}

func inBatches[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	for batch := range slices.Chunk(items, importBatch) {
		var group errgroup.Group
		for _, item := range batch {
			group.Go(func() error { return do(replica.Continued(ctx), item) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// step changes objects of a virtual host, if the caller is still an administrator when that is applied.
func (im *definitionsImport) step(ctx context.Context, host string, change func(context.Context) (changed int, err error)) error {
	// The caller's grant and permit belong to the request's goroutine.
	caller := auth.FromContext(ctx)
	caller.Granted = nil
	caller.Permit = nil

	return permission.Guarded(auth.NewContext(ctx, caller), im.auth, func(ctx context.Context) error {
		if err := im.requireAdministrator(ctx, host); err != nil {
			return err
		}
		changed, err := change(ctx)
		if err == nil {
			im.mu.Lock()
			defer im.mu.Unlock()
			im.changed += changed
		}
		return err
	})
}

// setHosts sets virtual hosts of the plan in one command, which also gives their creator its permissions.
func (im *definitionsImport) setHosts(ctx context.Context, hosts []string) error {
	return im.step(ctx, hosts[0], func(ctx context.Context) (int, error) {
		changed := 0
		var steps []func(context.Context) error
		for _, name := range hosts {
			if err := im.requireAdministrator(ctx, name); err != nil {
				return 0, err
			}
			set, err := parseVirtualHost(im.plan.Hosts[name])
			if err != nil {
				return 0, err
			}

			steps = append(steps, func(ctx context.Context) error {
				host, _, err := replica.SubmitFor[topology.VirtualHost](ctx, im.replica, amqptable.KindSetVirtualHost, set)
				if err == nil && host.Revision != *set.IfRevision {
					changed++
				}
				return err
			})
		}
		if im.accounts != nil {
			steps = append(steps, func(ctx context.Context) error { return im.accounts.GrantAllToCreator(ctx, hosts) })
		}

		err := replica.Atomically(ctx, im.replica, steps...)
		return changed, err
	})
}

func (im *definitionsImport) setLateQueueLimits(ctx context.Context) error {
	for host, limit := range im.plan.LateQueueLimits {
		row, _ := im.topology().GetVirtualHost(host)
		set := &api.SetVirtualHostRequest{VirtualHost: host, VirtualHostSpec: definitions.SpecOf(&row), IfRevision: &row.Revision}
		set.MaxQueues = &limit
		im.plan.Hosts[host] = set
		if err := im.setHosts(ctx, []string{host}); err != nil {
			return err
		}
	}
	return nil
}

// setPolicies sets those of a host atomically, so that none trims a queue for which another has priority.
func (im *definitionsImport) setPolicies(ctx context.Context, host string) error {
	topo := im.topology()
	shrinkingFirst := func(a, b *amqptable.SetPolicy) int { return cmp.Compare(a.AddedCost(topo), b.AddedCost(topo)) }

	var steps []func(context.Context) error
	for _, set := range slices.SortedFunc(maps.Values(im.plan.Policies[host]), shrinkingFirst) {
		if current, exists := topo.GetPolicy(set.PolicyID); !exists || current.PolicySpec != set.Spec {
			steps = append(steps, replica.Step(im.replica, amqptable.KindSetPolicy, set))
		}
	}
	err := im.step(ctx, host, func(ctx context.Context) (int, error) {
		return len(steps), replica.Atomically(ctx, im.replica, steps...)
	})
	if err == nil {
		im.awaitPolicyScan(ctx, host)
	}
	return err
}

func (im *definitionsImport) declare(ctx context.Context, d *api.Definition) error {
	c, err := declaration.ParseDefinition(im.topology(), d) // by now its host has its default queue type
	if err != nil {
		return err
	}
	if _, err := checkDeclaration(c, im.topology()); errs.Has(err, errs.Conflict) {
		im.mu.Lock()
		defer im.mu.Unlock()
		im.plan.Warnings.Addf("skipped a conflicting %s: %s", d.Kind, errs.From(err).Message)
		return nil
	}

	return im.step(ctx, vhost.Of(d.Name), func(ctx context.Context) (int, error) {
		if created, err := im.ensureDeclared(ctx, c); !created {
			return 0, err
		}
		return 1, nil
	})
}

func (s *Service) exportDefinitionsFile(ctx context.Context, req *api.ExportDefinitionsFileRequest) (*api.DefinitionsFile, error) {
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return nil, err
	}
	var accounts *rabbitmq.Definitions
	err = topo.CheckVirtualHost(req.VirtualHost)
	if req.VirtualHost == "" {
		accounts, err = s.accounts.List(ctx)
	}
	if err != nil {
		return nil, err
	}

	file := definitions.NewFile(accounts)
	scratch := memory.NewScratch(ctx)
	defer scratch.Release()
	for name, host := range topo.VirtualHosts() {
		if host.Deleting || name != cmp.Or(req.VirtualHost, name) {
			continue
		}
		if err := s.requireAdministrator(ctx, name); err != nil {
			return nil, err
		}
		if err := file.AddHost(topo, name, scratch.Grow); err != nil {
			return nil, err
		}
	}

	text, err := json.Marshal(file)
	if len(text) > api.MaxDefinitionsFile {
		return nil, errs.New(errs.TooLarge, "the definitions have %d bytes, over the limit of %d; use `nekoq backup`, or export only a virtual host that is smaller",
			len(text), api.MaxDefinitionsFile)
	}
	return &api.DefinitionsFile{Definitions: text, Omitted: file.Omitted}, err
}
