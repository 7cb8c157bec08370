package install_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

const chartDir = "../../deploy/helm/nekoq"

// withManifest makes the chart render the hook that applies a manifest.
const withManifest = "manifest.content.topics[0].name=orders"

// helms returns the paths of the supported versions of Helm.
func helms(t *testing.T) map[string]string {
	return map[string]string{
		"Helm3": program(t, "kubernetes-helm-3", "helm"),
		"Helm4": program(t, "kubernetes-helm", "helm"),
	}
}

// chartObject is any object of the chart, with the template of its pods if it has one.
type chartObject struct {
	Kind     string
	Metadata struct {
		Name        string
		Annotations map[string]string
	}
	Spec struct {
		SourceRanges []string `yaml:"loadBalancerSourceRanges"`
		Template     *podTemplate
	}
}

type podTemplate struct {
	Metadata struct{ Labels map[string]string }
	Spec     struct {
		Security       map[string]any      `yaml:"securityContext"`
		PriorityClass  string              `yaml:"priorityClassName"`
		PullSecrets    []map[string]string `yaml:"imagePullSecrets"`
		Affinity       map[string]any
		InitContainers []containerSecurity `yaml:"initContainers"`
		Containers     []containerSecurity
	}
}

type containerSecurity struct {
	Image    string
	Security map[string]any `yaml:"securityContext"`
}

func parseObjects(t *testing.T, text string) (objects []chartObject) {
	for _, document := range strings.Split(text, "---\n")[1:] {
		var object chartObject
		require.NoError(t, yaml.Unmarshal([]byte(document), &object))
		objects = append(objects, object)
	}
	return objects
}

// renderPods returns the templates of all pods, including those of the hooks, by the name of their object.
func renderPods(t *testing.T, values ...string) map[string]*podTemplate {
	text, err := template(t, strings.Join(append(values, withManifest), ","))
	require.NoError(t, err)

	pods := map[string]*podTemplate{}
	for _, object := range parseObjects(t, text) {
		if object.Spec.Template != nil {
			pods[object.Metadata.Name] = object.Spec.Template
		}
	}
	for _, name := range []string{"nekoq", "nekoq-replica", "nekoq-check-scale", "nekoq-apply"} {
		require.Contains(t, pods, name)
	}
	return pods
}

func TestChartGivesEveryPodTheUsualValues(t *testing.T) {
	t.Parallel()
	digest := "sha256:" + strings.Repeat("0", 64)
	pods := renderPods(t,
		"image.tag=v1",
		"image.digest="+digest,
		"priorityClassName=high",
		"podLabels.team=shop",
		"global.imagePullSecrets={shared}",
		"podSecurityContext.runAsUser=1000680000",
		"containerSecurityContext.procMount=Default",
		"affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight=1",
	)

	for name, pod := range pods {
		assert.Equal(t, "high", pod.Spec.PriorityClass, name)
		assert.Equal(t, "shop", pod.Metadata.Labels["team"], name)
		assert.Equal(t, []map[string]string{{"name": "registry"}, {"name": "shared"}}, pod.Spec.PullSecrets, name)
		assert.Subset(t, pod.Spec.Security, map[string]any{"runAsUser": 1000680000, "runAsNonRoot": true}, name)
		assert.Contains(t, pod.Spec.Affinity, "nodeAffinity", name)
		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			assert.Equal(t, "nekoq:v1@"+digest, c.Image, name)
			assert.Subset(t, c.Security, map[string]any{"procMount": "Default", "readOnlyRootFilesystem": true}, name)
		}
	}
	assert.Contains(t, pods["nekoq"].Spec.Affinity, "podAntiAffinity")
}

func TestChartLeavesTheIDsToOpenShift(t *testing.T) {
	t.Parallel()
	for _, values := range []string{
		"global.openshift=true",
		"global.openshift.enabled=true",
		"podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=null",
	} {
		for name, pod := range renderPods(t, values) {
			assert.Equal(t, true, pod.Spec.Security["runAsNonRoot"], "%s with %s", name, values)
			for _, field := range []string{"runAsUser", "runAsGroup", "fsGroup"} {
				assert.NotContains(t, pod.Spec.Security, field, "%s with %s", name, values)
			}
		}
	}
}

func TestChartRestrictsBothLoadBalancers(t *testing.T) {
	t.Parallel()
	ranges := map[string][]string{}
	for _, service := range render[chartObject](t, "services.yaml", "service.loadBalancerSourceRanges={192.0.2.0/24}") {
		ranges[service.Metadata.Name] = service.Spec.SourceRanges
	}
	assert.Equal(t, map[string][]string{"nekoq": {"192.0.2.0/24"}, "nekoq-replica": {"192.0.2.0/24"}, "nekoq-peers": nil}, ranges)
}

func TestChartRejectsValuesThatItCannotHonour(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"enabled=false":                             "condition: nekoq.enabled",
		"fullnameOverride=Queue":                    `the name "Queue" must start with a letter`,
		"image.digest=latest":                       "digest",
		"manifest.content.alerts[0].true=p99":       "write the content as text",
		"manifest.prune=true":                       "manifest.prune needs manifest.content",
		`podLabels.app\.kubernetes\.io/component=x`: "remove app.kubernetes.io/component",
		"service.type=NodePort,service.loadBalancerSourceRanges={192.0.2.0/24}": "does not restrict a NodePort",
	} {
		_, err := template(t, values)
		assert.ErrorContains(t, err, want)
	}
}

// parentChart returns the directory of an application's chart that depends on this one twice.
func parentChart(t *testing.T) string {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(dir, "charts/nekoq"), os.DirFS(chartDir)))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "Chart.yaml"), []byte(`
apiVersion: v2
name: shop
version: 1.0.0
dependencies:
  - {name: nekoq, version: ">=0.0.0-0", condition: nekoq.enabled}
  - {name: nekoq, version: ">=0.0.0-0", condition: events.enabled, alias: events}
`), 0o600))
	return dir
}

func TestChartAsADependency(t *testing.T) {
	t.Parallel()
	parent := parentChart(t)
	for version, helm := range helms(t) {
		t.Run(version, func(t *testing.T) {
			renderParent := func(values string) (string, error) {
				return output("", nil, helm, "template", "shop", parent, "--set", values)
			}

			text, err := renderParent("nekoq.enabled=false,events.enabled=false")
			require.NoError(t, err)
			assert.Empty(t, text)

			_, err = renderParent("nekoq.enabled=true,events.enabled=true")
			assert.ErrorContains(t, err, "are both named shop")

			text, err = renderParent("global.openshift=true,global.other=1,nekoq.nameOverride=nekoq,events.fullnameOverride=events")
			require.NoError(t, err)
			assert.NotContains(t, text, "10001")

			var clusters []string
			for _, object := range parseObjects(t, text) {
				assert.Regexp(t, `^(shop-nekoq|events)\b`, object.Metadata.Name)
				if object.Kind == "StatefulSet" {
					clusters = append(clusters, object.Metadata.Name)
				}
			}
			assert.ElementsMatch(t, []string{"shop-nekoq", "events"}, clusters)
		})
	}
}
