package rabbitmq

import (
	"context"
	"maps"
	"slices"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
)

// Discard deletes the copy of each virtual host that is not in use. The others stay whole, and so do the users:
// a message may need any route or policy, and a consumer that can log in.
func (s *source) Discard(ctx context.Context, run *migrate.Run) error {
	created, err := readCreated(run)
	if err != nil {
		return err
	}
	copies := map[string][]api.Definition{}
	for host := range run.Tracked(hostType) {
		copies[host] = nil
	}
	for _, d := range created {
		copies[vhost.Of(d.Name)] = append(copies[vhost.Of(d.Name)], d)
	}

	keepsUsers := false
	for _, host := range slices.Sorted(maps.Keys(copies)) {
		used, err := discardHost(ctx, run, host, copies[host])
		if err != nil {
			return err
		}
		if len(used) > 0 {
			keepsUsers = true
			run.Report.Change(hostType, host, "its %s %q is in use, so it stays in NekoQ, as do the copied policies and users; let consumers drain it there",
				used[0].Kind, vhost.Local(nameOf(used[0])))
		}
	}
	if keepsUsers {
		return nil
	}
	return accounts.Discard(ctx, run)
}

// discardHost deletes the copy of a virtual host, or returns objects that are in use.
func discardHost(ctx context.Context, run *migrate.Run, host string, created []api.Definition) (used []api.Definition, err error) {
	if used, err = usedObjects(ctx, run, host, created); err != nil || len(used) > 0 {
		return used, err
	}
	if _, err = converge(ctx, run, created, api.DefinitionMissing); err != nil {
		return nil, err
	}
	if used, err = objectsIn(ctx, run, host); err != nil || len(used) > 0 { // a client has just arrived
		return used, err
	}

	if len(run.Tracked(hostType)[host]) == 0 {
		return nil, syncPolicies(ctx, run, host, nil)
	}
	_, err = migrate.Call(ctx, run, &api.DeleteVirtualHost, &api.DeleteVirtualHostRequest{VirtualHost: host})
	return nil, migrate.IgnoreNotFound(err)
}

// usedObjects returns the queues and exchanges of a virtual host, except for the created ones that nothing uses.
func usedObjects(ctx context.Context, run *migrate.Run, host string, created []api.Definition) ([]api.Definition, error) {
	unused := map[string]bool{}
	for chunk := range slices.Chunk(created, api.MaxImport) {
		c, err := migrate.Call(ctx, run, &api.CompareDefinitions, &api.CompareDefinitionsRequest{Definitions: chunk, Usage: true})
		if err != nil {
			return nil, err
		}
		for i, d := range chunk {
			unused[keyOf(d)] = !c.Results[i].InUse
		}
	}

	objects, err := objectsIn(ctx, run, host)
	return slices.DeleteFunc(objects, func(d api.Definition) bool { return unused[keyOf(d)] }), err
}
