package apps

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/state"
)

func withFiles(files map[string]string) func(*api.AppSpec) {
	return func(s *api.AppSpec) { s.Files = files }
}

func TestQuotedReferencesInFilesAreEscaped(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/password", `a\b" #c`, true)
	f.apply(version("1", withFiles(map[string]string{
		"app.json": `{"cost": "$$1", "password": "${shop/password}"}`,
		"app.YML":  "password: \"${shop/password}\"\nliteral: '${shop/password}'\n",
		"app.toml": `password = "${shop/password}"`,
		"app.ini":  `password = "${shop/password}"`,
	})))
	require.Equal(t, map[string]string{
		"app.json": `{"cost": "$1", "password": "a\\b\" #c"}`,
		"app.YML":  `password: "a\\b\" #c"` + "\n" + `literal: 'a\b" #c'` + "\n",
		"app.toml": `password = "a\\b\" #c"`,
		"app.ini":  `password = "a\b" #c"`,
	}, f.agents[0].tasks[0].Run.Files)

	f.publish("shop/password", `d\e`, true)
	f.settle()
	require.Equal(t, `password = "d\\e"`, f.agents[0].tasks[0].Run.Files["app.toml"])
}

func TestYAMLFileMayNotCutAValue(t *testing.T) {
	f := newFixture(t, "a")
	files := withFiles(map[string]string{"app.yaml": "password: ${shop/password}\n"})
	f.publish("shop/password", "a #b", true)
	_, err := f.try(version("1", files))
	requireCode(t, errs.InvalidArgument, err)
	require.ErrorContains(t, err, "double quotes")
	require.NotContains(t, err.Error(), "a #b")

	f.publish("shop/password", "plain", true)
	f.apply(version("1", files))
	f.publish("shop/password", "a #b", true)
	f.settle()
	require.Equal(t, "password: plain\n", f.agents[0].tasks[0].Run.Files["app.yaml"])
	require.Equal(t, []string{alertConfigBlocked}, f.alertCodes())

	f.apply(version("1", withFiles(map[string]string{"app.yaml": `password: "${shop/password}"`})))
	require.Equal(t, `password: "a #b"`, f.agents[0].tasks[0].Run.Files["app.yaml"])
	require.Empty(t, f.alertCodes())
}

// The author of such a release has escaped the value by hand.
func TestFilesOfAnEarlierClusterVersionStayAsTheyAre(t *testing.T) {
	f := newFixtureAt(t, clusterversion.EscapedReferences-1, "a")
	const template = `{"password": "${shop/password}"}`
	files := withFiles(map[string]string{"app.json": template})
	f.publish("shop/password", `a\\b`, true)
	f.apply(version("1", files))

	_, err := f.Replica.Propose(t.Context(), state.SetClusterVersion(state.MaxClusterVersion))
	require.NoError(t, err)
	require.False(t, f.apply(version("1", files)))
	require.True(t, f.apply(version("1", withFiles(map[string]string{"app.json": template, "new.json": template}))))
	require.Equal(t, map[string]string{"app.json": `{"password": "a\\b"}`, "new.json": `{"password": "a\\\\b"}`},
		f.agents[0].tasks[0].Run.Files)
}
