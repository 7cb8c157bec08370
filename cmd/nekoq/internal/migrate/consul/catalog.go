package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	sdk "nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	naming "nekoq/naming/api"
	listener "nekoq/server/consul"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
)

const (
	// catalogRenewInterval is how often the checks of the copies, which expire after an hour, are renewed.
	catalogRenewInterval = time.Minute
	// catalogPauseFactor bounds the load of following: after a pass of 1 s, the next starts 5 s later at the earliest.
	catalogPauseFactor = 5
	// catalogWriters is the number of concurrent requests to NekoQ.
	catalogWriters = 16
)

// catalog copies Consul's instances into service discovery. Each copy carries a mark, so the migration's
// record need not track it. An instance without the mark belongs to NekoQ's clients, and is never changed.
type catalog struct {
	client *client

	copied        instanceSet // the source as of the last sync
	indexes       []uint64    // of the source before the last sync
	rejected      sync.Map    // the instanceKeys that NekoQ's settings do not allow
	renewed, next time.Time
}

// inspect rejects the marked instances of a finished migration, which a sync or an abort would delete.
func (c *catalog) inspect(ctx context.Context, run *migrate.Run) error {
	_, copies, err := c.readBothSides(ctx, run)
	if err == nil && run.Record == nil && len(copies) > 0 {
		return errs.New(errs.FailedPrecond, "NekoQ has %d instances from an earlier migration, such as %q; deregister them, or use a new cluster",
			len(copies), copies.sortedKeys()[0])
	}
	return err
}

// readBothSides returns the instances that should have a copy, and the copies.
func (c *catalog) readBothSides(ctx context.Context, run *migrate.Run) (wanted, copies instanceSet, err error) {
	if wanted, err = readCatalog(ctx, c.client, run); err != nil {
		return nil, nil, err
	}
	copies, err = readInstanceCopies(ctx, run, wanted)
	return wanted, copies, err
}

func (c *catalog) sync(ctx context.Context, run *migrate.Run) error {
	start, following := time.Now(), run.Mode == migrate.Follow
	if following && start.Before(c.next) {
		return nil
	}
	indexes, err := c.readIndexes(ctx)
	if err != nil {
		return err
	}
	renew := start.Sub(c.renewed) >= catalogRenewInterval
	if following && !renew && slices.Equal(indexes, c.indexes) {
		return nil
	}

	wanted, copies, err := c.readBothSides(ctx, run)
	if err != nil {
		return err
	}
	if err := writeInstances(ctx, run, c.plan(run, wanted, copies, renew)); err != nil {
		return err
	}

	c.copied, c.indexes, c.next = wanted, indexes, time.Now().Add(min(catalogPauseFactor*time.Since(start), catalogRenewInterval))
	if renew {
		c.renewed = start
	}
	return nil
}

// readIndexes returns numbers of which one changes with every node, service and check.
func (c *catalog) readIndexes(ctx context.Context) (indexes []uint64, err error) {
	for _, path := range []string{"catalog/nodes", "catalog/services", "health/state/warning"} {
		index, err := c.client.get(ctx, path, &json.RawMessage{})
		if err != nil {
			return nil, err
		}
		indexes = append(indexes, index)
	}
	return indexes, nil
}

// instanceWrite is an idempotent change to one instance.
type instanceWrite func(context.Context) error

// plan returns the writes that turn copies into wanted. With renew, they restart the TTL of every check.
func (c *catalog) plan(run *migrate.Run, wanted, copies instanceSet, renew bool) (writes []instanceWrite) {
	for key, in := range copies {
		if wanted[key] == nil {
			writes = append(writes, unlessAdopted(run, in, func(ctx context.Context) error {
				_, err := sdk.Call(ctx, run.Client, &naming.Deregister, &naming.DeregisterRequest{Service: in.Service, ID: in.ID})
				return err
			}))
		}
	}

	for key, in := range wanted {
		register := func(ctx context.Context) error { return c.register(ctx, run, in) }
		switch have := copies[key]; {
		case have == nil:
			writes = append(writes, register)
		case instanceDifference(in, have) != "":
			writes = append(writes, unlessAdopted(run, have, register))
		case renew && len(in.Results) > 0:
			writes = append(writes, func(ctx context.Context) error { return reportInstanceChecks(ctx, run, in) })
		}
	}
	return writes
}

// unlessAdopted reads a copy again just before a write. A client that moves leaves Consul and registers with
// NekoQ within one pass.
func unlessAdopted(run *migrate.Run, copied *naming.Instance, write instanceWrite) instanceWrite {
	if run.Mode == migrate.Abort {
		return write
	}
	return func(ctx context.Context) error {
		found, err := sdk.Call(ctx, run.Client, &naming.Query, &naming.QueryRequest{Service: copied.Service, Filter: naming.Filter{Disabled: true}})
		if err != nil || slices.ContainsFunc(found.Instances, func(in naming.Instance) bool { return in.ID == copied.ID && !listener.IsImported(&in) }) {
			return err
		}
		return write(ctx)
	}
}

// writeInstances runs writes concurrently. Instances with an agent bypass the log, and so cannot be
// fenced themselves. An empty batch first confirms that this process still runs the migration.
func writeInstances(ctx context.Context, run *migrate.Run, writes []instanceWrite) error {
	for batch := range slices.Chunk(writes, 64*catalogWriters) {
		var empty migration.UpdateRequest
		if _, err := migrate.Commit(ctx, run, &migration.Update, &empty, &empty.Fence); err != nil {
			return err
		}

		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(catalogWriters)
		for _, write := range batch {
			group.Go(func() error { return run.Retry(ctx, func() error { return write(ctx) }) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return nil
}

func (c *catalog) register(ctx context.Context, run *migrate.Run, in *naming.Instance) error {
	_, err := sdk.Call(ctx, run.Client, &naming.Register, &naming.RegisterRequest{
		Client: in.Client, Times: naming.Times{Forever: true},
		Instances: []naming.Registration{{Service: in.Service, InstanceSpec: in.InstanceSpec}},
	})
	if errs.Has(err, errs.TooLarge) || errs.Has(err, errs.InvalidArgument) {
		c.rejected.Store(instanceKeyOf(in), true)
		run.Report.Leave("instance", instanceKeyOf(in).String(), "%s", errs.From(err).Message)
		return nil
	}
	if err != nil {
		return err
	}
	return reportInstanceChecks(ctx, run, in)
}

// reportInstanceChecks sets the results of an instance's TTL checks, which renews them.
func reportInstanceChecks(ctx context.Context, run *migrate.Run, in *naming.Instance) error {
	for _, r := range in.Results {
		if r.Type != "ttl" {
			continue
		}

		req := &naming.ReportRequest{Service: in.Service, ID: in.ID, Check: r.Name, Status: r.Status, Output: r.Output}
		_, err := sdk.Call(ctx, run.Client, &naming.Report, req)
		if gone := errs.Has(err, errs.RegisterAgain) || errs.Has(err, errs.NotFound); err != nil && !gone {
			return err
		}
	}
	return nil
}

// verify compares the copies with the source. Health keeps changing in a frozen Consul, so a cut-over
// compares them with what its last sync has read.
func (c *catalog) verify(ctx context.Context, run *migrate.Run) (err error) {
	wanted := c.copied
	if wanted == nil {
		if wanted, err = readCatalog(ctx, c.client, run); err != nil {
			return err
		}
	}
	copies, err := readInstanceCopies(ctx, run, wanted)
	if err != nil {
		return err
	}

	for _, key := range wanted.sortedKeys() {
		difference := "it is missing in NekoQ"
		if have := copies[key]; have != nil {
			difference = instanceDifference(wanted[key], have)
		}
		if _, left := c.rejected.Load(key); difference != "" && !left {
			run.Report.Differ("instance", key.String(), "%s", difference)
		}
	}
	for _, key := range copies.sortedKeys() {
		if wanted[key] == nil {
			run.Report.Differ("instance", key.String(), "it is only in NekoQ")
		}
	}
	return nil
}

// instanceDifference describes how a copy differs from its source, or returns "". It ignores the output
// of an agent's checks, which can change with every run.
func instanceDifference(want, have *naming.Instance) string {
	var parts []string
	note := func(same bool, part string) {
		if !same {
			parts = append(parts, part)
		}
	}
	note(want.Port == have.Port && slices.Equal(want.Ports, have.Ports), "the ports differ")
	note(slices.Equal(want.Tags, have.Tags), "the tags differ")
	note(maps.Equal(want.Metadata, have.Metadata) || (have.Edited != nil && len(have.Edited.Metadata) > 0), "the metadata differs")
	note(want.Data == have.Data, "the addresses, weights, checks or node differ")

	for _, r := range want.Results {
		same := slices.ContainsFunc(have.Results, func(x naming.CheckResult) bool { return x.Name == r.Name && x.Status == r.Status })
		note(same, fmt.Sprintf("check %q is %s only in Consul", r.Name, r.Status))
	}
	return strings.Join(parts, "; ")
}

// open gives the owners of the copies their hour, unless a sync has just done so.
func (c *catalog) open(ctx context.Context, run *migrate.Run) error {
	if time.Since(c.renewed) < catalogRenewInterval {
		return nil
	}
	copies, err := readInstanceCopies(ctx, run, nil)
	if err != nil {
		return err
	}
	return writeInstances(ctx, run, c.plan(run, copies, copies, true /* renew */))
}

func (c *catalog) discard(ctx context.Context, run *migrate.Run) error {
	copies, err := readInstanceCopies(ctx, run, nil)
	if err != nil {
		return err
	}
	return writeInstances(ctx, run, c.plan(run, nil, copies, false /* renew */))
}

// readInstanceCopies returns the instances that a migration has registered in NekoQ. It removes all
// other instances of NekoQ from wanted.
func readInstanceCopies(ctx context.Context, run *migrate.Run, wanted instanceSet) (copies instanceSet, err error) {
	err = run.Retry(ctx, func() error {
		copies = instanceSet{}
		return eachInstance(ctx, run.Client, func(in *naming.Instance) {
			switch key := instanceKeyOf(in); {
			case listener.IsImported(in):
				copies[key] = in
			case wanted[key] != nil:
				delete(wanted, key)
				run.Report.Change("instance", key.String(), "it is already registered in NekoQ, and stays as it is there")
			}
		})
	})
	return copies, err
}

// eachInstance visits the instances of NekoQ's default area.
func eachInstance(ctx context.Context, c *sdk.Client, visit func(*naming.Instance)) error {
	for req := (naming.ListRequest{Area: "default"}); ; {
		page, err := sdk.Call(ctx, c, &naming.List, &req)
		if err != nil {
			return err
		}

		for _, service := range page.Services {
			found, err := sdk.Call(ctx, c, &naming.Query, &naming.QueryRequest{Service: service.Name, Filter: naming.Filter{Disabled: true}})
			if err != nil {
				return err
			}
			for i := range found.Instances {
				visit(&found.Instances[i])
			}
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			return nil
		}
	}
}
