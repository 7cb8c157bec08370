package install_test

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	lastrelease "nekoq/test/release"
)

// deployer runs one version of Helm against a real API server.
type deployer struct {
	*host
	helm  string
	chart string // the directory of this tree's chart
}

func TestChartUpgrades(t *testing.T) {
	t.Parallel()
	chart, err := filepath.Abs(chartDir)
	require.NoError(t, err)
	released := releasedChart(t)
	operator, _ := newNetwork(t, 0)
	startAPIServer(operator)
	addRestrictedUser(operator)

	for version, helm := range helms(t) {
		t.Run(version, func(t *testing.T) {
			h := *operator
			h.t = t
			d := deployer{host: &h, helm: helm, chart: chart}
			prefix := strings.ToLower(version)

			d.upgradeFrom(released, prefix+"-released")
			d.addASecondCluster(prefix + "-parent")
			d.switchDNSOn(prefix + "-internal")
			d.switchDNSOnBehindALoadBalancer(prefix + "-external")
		})
	}
}

// asRestrictedUser makes Helm act as a user who has only the permissions that an upgrade needs.
const asRestrictedUser = "--kube-as-user=restricted"

func addRestrictedUser(operator *host) {
	operator.sh(`kubectl create role objects --verb get,create,update,patch,delete \
			--resource statefulsets,services,secrets,serviceaccounts,roles,rolebindings,poddisruptionbudgets
		kubectl create role releases --verb list --resource secrets
		kubectl create rolebinding objects --role objects --user restricted
		kubectl create rolebinding releases --role releases --user restricted`)
}

// releasedChart returns the directory of the last release's chart.
func releasedChart(t *testing.T) string {
	root, err := lastrelease.Root(t.Context())
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, lastrelease.Extract(t.Context(), root, lastrelease.Commit+":deploy/helm", dir))
	return filepath.Join(dir, "nekoq")
}

// upgradeFrom checks that no object is replaced. The API server would reject the change of an immutable field.
func (d deployer) upgradeFrom(released, name string) {
	objects := func() string {
		return d.run("kubectl", "get", "statefulsets,services,secrets,serviceaccounts,roles,rolebindings,poddisruptionbudgets",
			"--selector", "app.kubernetes.io/instance="+name, "--output", "custom-columns=NAME:metadata.name,UID:metadata.uid")
	}
	d.upgrade(name, released, "--set", "readReplicas=1")
	before := objects()
	require.Contains(d.t, before, name+"-replica")

	d.rejectRenaming(name)
	d.upgrade(name, d.chart, "--reuse-values", asRestrictedUser)
	d.upgrade(name, d.chart, "--reuse-values", "--set", "podLabels.team=shop,"+withManifest)
	d.upgrade(name, d.chart, "--set", "readReplicas=1")
	d.rejectRenaming(name)

	require.Subset(d.t, strings.Fields(objects()), strings.Fields(before))
	d.requireDNS(name, "TCP UDP")
}

func (d deployer) rejectRenaming(name string) {
	// The last one keeps the name, but changes the selector.
	for _, values := range []string{"fullnameOverride=other", "nameOverride=other", "nameOverride=" + name} {
		_, err := d.tryUpgrade(name, d.chart, "--reuse-values", "--set", values)
		require.ErrorContains(d.t, err, "the cluster "+name+" cannot be renamed")
	}
}

func (d deployer) addASecondCluster(name string) {
	parent := parentChart(d.t)
	d.upgrade(name, parent, "--set", "nekoq.nameOverride=nekoq,events.enabled=false")
	d.upgrade(name, parent, "--set", "nekoq.nameOverride=nekoq,events.nameOverride=events")
	d.run("kubectl", "get", "statefulset", name+"-nekoq", name+"-events")

	_, err := d.tryUpgrade(name, parent, "--set", "nekoq.nameOverride=nekoq")
	require.ErrorContains(d.t, err, "the cluster "+name+"-events cannot be renamed")
}

func (d deployer) switchDNSOn(name string) {
	d.upgrade(name, d.chart, "--set", "listeners.dns=false")
	d.upgrade(name, d.chart)
	d.requireDNS(name, "TCP UDP")

	// The notes repair a Service whose UDP port an earlier chart has lost.
	d.run("kubectl", "patch", "service", name, "--type", "json", "--patch", `[{"op": "remove", "path": "/spec/ports/-1"}]`)
	require.Equal(d.t, "TCP", d.dnsProtocols("service", name))
	d.followNotes(d.upgrade(name, d.chart))
	d.requireDNS(name, "TCP UDP")
	require.NotContains(d.t, d.upgrade(name, d.chart), "lacks DNS")
	d.requireDNS(name, "TCP UDP")
}

func (d deployer) switchDNSOnBehindALoadBalancer(name string) {
	d.upgrade(name, d.chart, "--set", "service.type=LoadBalancer,listeners.dns=false")
	d.requireDNS(name, "")

	notes := d.upgrade(name, d.chart, "--set", "service.type=LoadBalancer")
	require.Contains(d.t, d.dnsProtocols("service", name), "UDP")
	d.followNotes(notes)
	d.upgrade(name, d.chart, "--set", "service.type=LoadBalancer,listeners.amqp=true")
	d.requireDNS(name, "TCP UDP")

	d.upgrade(name, d.chart, "--set", "service.type=LoadBalancer,listeners.dns=false")
	d.requireDNS(name, "")
}

// followNotes runs the commands with which a release's notes complete its Services.
func (d deployer) followNotes(notes string) {
	for _, command := range regexp.MustCompile(`kubectl .* patch service .*`).FindAllString(notes, -1) {
		d.sh(command)
	}
}

func (d deployer) requireDNS(name, protocols string) {
	d.t.Helper()
	require.Equal(d.t, protocols, d.dnsProtocols("service", name))
	require.Equal(d.t, protocols, d.dnsProtocols("statefulset", name))
}

func (d deployer) dnsProtocols(kind, name string) string {
	const paths = "{.spec.ports[?(@.port==8600)].protocol}{.spec.template.spec.containers[*].ports[?(@.containerPort==8600)].protocol}"
	return d.run("kubectl", "get", kind, name, "--output", "jsonpath="+paths)
}

// upgrade installs or upgrades a release, and returns its notes.
func (d deployer) upgrade(name, chart string, flags ...string) string {
	d.t.Helper()
	notes, err := d.tryUpgrade(name, chart, flags...)
	require.NoError(d.t, err)
	return notes
}

func (d deployer) tryUpgrade(name, chart string, flags ...string) (string, error) {
	args := []string{d.helm, "upgrade", "--install", "--no-hooks", name, chart}
	if !slices.Contains(flags, "--reuse-values") {
		args = append(args, "--reset-values")
	}
	return output("", nil, d.enter(append(args, flags...))...)
}
