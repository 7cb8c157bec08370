package install_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

// chartArgs returns the arguments of helm that name the release, the chart and its values.
func chartArgs(t *testing.T, values string) []string {
	dir, err := os.Getwd()
	require.NoError(t, err)
	return []string{
		"nekoq", filepath.Join(dir, "../../deploy/helm/nekoq"), "--namespace", namespace,
		"--values", filepath.Join(dir, "testdata/values.yaml"), "--set", values,
	}
}

func template(t *testing.T, values string, flags ...string) (string, error) {
	return output("", nil, slices.Concat([]string{program(t, "kubernetes-helm", "helm"), "template"}, chartArgs(t, values), flags)...)
}

// render returns the objects of one template.
func render[T any](t *testing.T, file, values string) (objects []*T) {
	text, err := template(t, values, "--show-only", "templates/"+file)
	require.NoError(t, err)
	for _, document := range strings.Split(text, "---\n")[1:] {
		object := new(T)
		require.NoError(t, yaml.Unmarshal([]byte(document), object))
		objects = append(objects, object)
	}
	return objects
}

func TestChartHasTheVersionOfTheSource(t *testing.T) {
	source, err := os.ReadFile("../../server/version.go") // importing it would link the whole server
	require.NoError(t, err)
	release := regexp.MustCompile(`Release = "(.+)"`).FindStringSubmatch(string(source))
	require.NotNil(t, release)

	chart, err := os.ReadFile("../../deploy/helm/nekoq/Chart.yaml")
	require.NoError(t, err)
	assert.Subset(t, strings.Split(string(chart), "\n"), []string{"version: " + release[1], "appVersion: " + release[1]})
}

func TestChartRejectsValues(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"replicas=2":           "must be one of 1, 3, 5, 7",
		"listeners.kafka=true": "kafka",
		"listeners.nats=false": "listeners.mqtt needs listeners.nats",
		"backup.url=s3://bucket,backup.existingClaim=backups": "set either",
		`settings.http\.listen=:80`:                           "the chart sets http.listen",
		`settings.node\.id=n1`:                                "remove node.id",
		`settings.tls\.native=off`:                            "remove tls.native",
	} {
		_, err := template(t, values)
		assert.ErrorContains(t, err, want)
	}
}

func TestChartScalesWithoutRestarts(t *testing.T) {
	t.Parallel()
	type set struct {
		Spec struct{ Template map[string]any }
	}
	assert.Equal(t, render[set](t, "statefulsets.yaml", "replicas=3"), render[set](t, "statefulsets.yaml", "replicas=5,readReplicas=2"))
}

func TestChartValuesBecomeSettings(t *testing.T) {
	t.Parallel()
	for values, url := range map[string]string{"backup.url=s3://bucket/shop": "s3://bucket/shop", "backup.existingClaim=nfs": "file:///backups"} {
		p := pod{host: newHost(t), name: "nekoq-0", set: render[statefulSet](t, "statefulsets.yaml", values)[0]}
		p.run("cp", distFile(t, archiveName, "nekoq"), "/usr/bin")
		out := p.run(p.command(p.set.Spec.Template.Spec.Containers[0], "nekoq", "settings", "print", "--mode=cluster", "--node-id=n1", "--set=cluster.listen=:9311")...)
		for _, want := range []string{
			`url = "` + url + `"`, `every = "6h"`, "memory_bytes = 67108864", "pprof = true", `rules = ["any/s for root,ci"]`,
			`name = "$(POD_NAME)"`, `"nekoq.shop.svc.cluster.local"`, `"nekoq.example.com"]`,
		} {
			assert.Contains(t, out, want)
		}
	}
}
