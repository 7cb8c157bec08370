package manifest

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/api"
	"nekoq/mq"
	"nekoq/numgen"
	numgenapi "nekoq/numgen/api"
	"nekoq/services/access/accesstable"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/replica/local"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	areasapi "nekoq/warehouse/areas/api"
)

// fixture is a Service over two real services: areas, which refer to each other, and generators, whose
// deletion can need a confirmation. All others count as disabled.
type fixture struct {
	t       *testing.T
	service *Service
	replica *racingReplica
}

// racingReplica calls beforeNext, once, before it proposes a command.
type racingReplica struct {
	replica.Replica
	beforeNext func()
}

func (r *racingReplica) Propose(ctx context.Context, cmd command.Command) (replica.Result, error) {
	if race := r.beforeNext; race != nil {
		r.beforeNext = nil
		race()
	}
	return r.Replica.Propose(ctx, cmd)
}

func newFixture(t *testing.T) *fixture {
	r := &racingReplica{Replica: startReplica(t)}
	areaService, err := areas.New(areas.Deps{Replica: r}, areas.DefaultConfig())
	require.NoError(t, err)
	generators, err := numgen.New(numgen.Deps{Replica: r, Clock: clock.System()}, numgen.DefaultConfig())
	require.NoError(t, err)

	service := New(Deps{
		Replica: r,
		Gate:    operation.NewGate(nil, operation.Pages{Default: 2, Max: 2}),
		Operations: func() []*operation.Operation {
			return slices.Concat(areaService.Operations(), generators.Operations())
		},
	})
	return &fixture{t: t, service: service, replica: r}
}

func startReplica(t *testing.T) replica.Replica {
	reg := state.NewRegistry()
	Register(reg)
	accesstable.Register(reg)
	areas.Register(reg)
	mq.Register(reg)
	numgen.Register(reg)
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)

	r, err := local.New(local.Options{NodeID: "n1", Machine: machine, Clock: clock.System(), Config: local.DefaultConfig()})
	require.NoError(t, err)
	r.Start()
	t.Cleanup(func() {
		require.NoError(t, r.Shutdown(context.Background()))
		require.NoError(t, machine.Close())
	})

	_, err = r.Propose(t.Context(), state.SetClusterVersion(state.MaxClusterVersion))
	require.NoError(t, err)
	return r
}

func (f *fixture) apply(req api.ApplyManifestRequest) *api.AppliedManifest {
	f.t.Helper()
	out, err := f.service.apply(f.t.Context(), &req)
	require.NoError(f.t, err)
	return out
}

func (f *fixture) reject(req api.ApplyManifestRequest) *errs.Error {
	f.t.Helper()
	before := f.export()
	_, err := f.service.apply(f.t.Context(), &req)
	require.Error(f.t, err)
	require.Equal(f.t, before, f.export(), "a rejected manifest changes nothing")
	return errs.From(err)
}

func (f *fixture) export() api.Manifest {
	f.t.Helper()
	out, err := f.service.export(f.t.Context(), &api.ExportManifestRequest{})
	require.NoError(f.t, err)
	return out.Manifest
}

type area = areasapi.CreateRequest

func withAreas(set string, items ...area) api.ApplyManifestRequest {
	return api.ApplyManifestRequest{Manifest: api.Manifest{Set: set, Areas: items}}
}

func pruning(req api.ApplyManifestRequest) api.ApplyManifestRequest {
	req.Prune = true
	return req
}

func actionsOf(out *api.AppliedManifest) (actions []string) {
	for _, c := range out.Changes {
		actions = append(actions, c.Action+" "+c.ID())
	}
	return actions
}

func TestApplyWritesOnlyWhatDiffers(t *testing.T) {
	f := newFixture(t)
	req := withAreas("shop", area{Name: "paris", Parent: "france"}, area{Name: "france", Parent: "eu"}, area{Name: "eu"})
	require.Equal(t, []string{"created areas/paris", "created areas/france", "created areas/eu"}, actionsOf(f.apply(req)))

	nothing := &api.AppliedManifest{Changes: []api.ItemChange{}, Unchanged: 3}
	require.Equal(t, nothing, f.apply(req))
	require.Equal(t, nothing, f.apply(api.ApplyManifestRequest{Manifest: f.export()}))

	req.Areas[2].Description = "Europe"
	out := f.apply(req)
	require.Equal(t, []string{"changed areas/eu"}, actionsOf(out))
	require.Equal(t, []fielddiff.FieldChange{{Path: "description", After: `"Europe"`}}, out.Changes[0].Fields)
	require.Equal(t, "Europe", f.export().Areas[0].Description)
}

// laterClock is ahead of the clock that stamps the commands.
type laterClock struct {
	clock.Clock
	by time.Duration
}

func (c laterClock) Now() time.Time { return c.Clock.Now().Add(c.by) }

func TestAnApplyThatChangesNothingIsRecordedOnceAnHour(t *testing.T) {
	f := newFixture(t)
	req := withAreas("shop", area{Name: "eu"})
	f.apply(req)
	require.Zero(t, f.apply(req).Revision)

	f.service.deps.Clock = laterClock{clock.System(), idleApplyInterval}
	require.NotZero(t, f.apply(req).Revision)
}

func TestADryRunWritesNothing(t *testing.T) {
	f := newFixture(t)
	req := withAreas("shop", area{Name: "eu"})
	req.DryRun = true
	require.Equal(t, []string{"created areas/eu"}, actionsOf(f.apply(req)))
	require.Empty(t, f.export().Areas)
}

func TestOneBadItemRejectsTheManifest(t *testing.T) {
	f := newFixture(t)
	err := f.reject(withAreas("shop", area{Name: "eu"}, area{Name: "eu"}))
	require.Equal(t, `areas "eu": defined twice`, err.Message)

	req := withAreas("shop", area{Name: "eu"})
	req.Generators = []numgenapi.CreateRequest{{Name: "good"}, {Name: "bad", Kind: "dice"}}
	err = f.reject(req)
	require.Equal(t, "generators[1].kind", err.Details[len(err.Details)-1].Field)
}

func TestAnApplyStartsOverAfterAnother(t *testing.T) {
	f := newFixture(t)
	f.replica.beforeNext = func() { f.apply(withAreas("shop", area{Name: "eu"})) }
	out := f.apply(withAreas("shop", area{Name: "eu", Description: "Europe"}))
	require.Equal(t, []string{"changed areas/eu"}, actionsOf(out))
}

func TestPruneDeletesWhatNoSetLists(t *testing.T) {
	f := newFixture(t)
	f.apply(withAreas("", area{Name: "unmanaged"}))
	f.apply(withAreas("shop", area{Name: "eu"}, area{Name: "france", Parent: "eu"}, area{Name: "shared"}))
	f.apply(withAreas("billing", area{Name: "shared"}))

	require.Equal(t, []string{"deleted areas/france", "deleted areas/eu"}, actionsOf(f.apply(pruning(withAreas("shop")))))
	require.Equal(t, []string{"deleted areas/shared"}, actionsOf(f.apply(pruning(withAreas("billing")))))
	require.Equal(t, []area{{Name: "unmanaged", Parent: areasapi.Root}}, f.export().Areas)
}

func TestPruningACounterNeedsAConfirmation(t *testing.T) {
	f := newFixture(t)
	req := withAreas("shop")
	req.Generators = []numgenapi.CreateRequest{{Name: "orders", Kind: "sequence"}}
	f.apply(req)

	req = pruning(withAreas("shop"))
	require.Contains(t, f.reject(req).Message, `needs a confirmation for generators "orders": it holds a counter`)

	req.Confirmed = []string{"generators/orders"}
	require.Equal(t, []string{"deleted generators/orders"}, actionsOf(f.apply(req)))
	require.Empty(t, f.export().Generators)
}
