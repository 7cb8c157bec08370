package apps

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
)

// merge applies a definition of shop as a manifest does, settles, and returns why the app was kept.
func (f *fixture) merge(spec api.AppSpec, wantRelease uint64) (kept string) {
	f.t.Helper()
	applied, err := f.Apply(f.t.Context(), &api.ApplyAppRequest{AppRef: shop, AppSpec: spec, IfChanged: true})
	require.NoError(f.t, err)
	require.Equal(f.t, wantRelease, applied.Release)
	f.settle()
	return applied.Kept
}

func TestUnchangedDefinitionKeepsARollback(t *testing.T) {
	f := newFixture(t, "a")
	f.merge(version("1"), 1)
	f.merge(version("2"), 2)
	require.NoError(t, f.rollBack(0))
	require.Equal(t, "release 2 was rolled back", f.merge(version("2"), 2))
	f.expect(api.AppRunning, "1 2 1")

	require.True(t, f.apply(version("2")), "applying the app alone starts it again")
	require.Empty(t, f.merge(version("2"), 3))
	f.expect(api.AppRunning, "2")
}

func TestRollbackOutlastsNewConfiguration(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/v", "one", false)
	f.merge(version("${shop/v}"), 1)
	f.merge(version("2"), 2)
	require.NoError(t, f.rollBack(0))
	f.publish("shop/v", "two", false)
	f.settle()

	require.Equal(t, "release 2 was rolled back", f.merge(version("2"), 2))
	f.expect(api.AppRunning, "one 2 one two")
}

func TestDefinitionThatReturnsAfterARevertIsAChange(t *testing.T) {
	f := newFixture(t, "a")
	f.merge(version("1"), 1)
	f.merge(version("2"), 2)
	require.NoError(t, f.rollBack(0))

	require.Empty(t, f.merge(version("1"), 1))
	require.Empty(t, f.merge(version("2"), 3))
	f.expect(api.AppRunning, "1 2 1 2")
}

func TestFailedReleaseIsNotRepeated(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/v", "bad", false)
	spec := version("${shop/v}")
	f.merge(spec, 1)
	require.Equal(t, "release 1 has failed", f.merge(spec, 1))

	// The same manifest brings a value that works.
	f.publish("shop/v", "one", false)
	require.Empty(t, f.merge(spec, 2))

	f.publish("shop/v", "bad", false)
	f.settle()
	require.Equal(t, "release 3 has failed", f.merge(spec, 3))
	require.EqualValues(t, 3, f.app().Latest.Number)
	require.EqualValues(t, 2, f.app().Current)
}

func TestNewConfigurationRetriesAFailedDefinition(t *testing.T) {
	f := newFixture(t, "a")
	f.merge(version("1"), 1)
	f.publish("shop/v", "bad", false)
	f.merge(version("${shop/v}"), 2)
	require.Equal(t, "release 2 has failed", f.merge(version("${shop/v}"), 2))

	f.publish("shop/v", "fixed", false)
	require.Empty(t, f.merge(version("${shop/v}"), 3))
	f.expect(api.AppRunning, "1 bad 1 fixed")
}

func TestStopOutlastsNewConfiguration(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/v", "one", false)
	f.merge(version("${shop/v}"), 1)
	require.NoError(t, f.do(f.Stop))
	f.publish("shop/v", "two", false)

	require.Equal(t, "it was stopped", f.merge(version("${shop/v}"), 1))
	f.expect(api.AppStopped, "one -")
}

func TestKeptAppGetsANewOwner(t *testing.T) {
	f := newFixture(t, "a")
	f.setUsers(users{caller: "ann"})
	f.merge(version("1"), 1)
	f.merge(version("bad"), 2)

	f.setUsers(users{caller: "bob", deleted: []string{"ann"}})
	require.NotEmpty(t, f.app().Blocked)
	require.Equal(t, "release 2 has failed", f.merge(version("bad"), 2))
	require.Equal(t, "bob", f.app().Owner)
	require.Empty(t, f.app().Blocked)

	require.Equal(t, "release 2 has failed", f.merge(version("bad"), 2))
	f.expect(api.AppRunning, "1 bad 1")
}
