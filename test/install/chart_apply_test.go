package install_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// applyHook is the part of the hook that decides when it runs, and when it runs again.
type applyHook struct {
	Metadata struct{ Annotations map[string]string }
	Spec     struct {
		FailurePolicy struct {
			Rules []struct {
				ExitCodes struct{ Values []int } `yaml:"onExitCodes"`
			}
		} `yaml:"podFailurePolicy"`
	}
}

func TestChartAppliesAManifest(t *testing.T) {
	t.Parallel()
	const cluster = "replicas=1,readReplicas=0"
	operator, pods := newPods(t, render[statefulSet](t, "statefulsets.yaml", cluster)[0], 2)
	job, node := pods[0], pods[1] // the client Service leads to the second pod
	job.name = "nekoq-apply"
	node.name = "nekoq-0"
	publishNames(operator, pods)
	startAPIServer(operator)
	r := &release{host: operator, pods: pods}

	apply := func(values string) (string, error) {
		r.upgrade(cluster + "," + values)
		return r.runApplyHook(job, values)
	}
	const orders = "manifest.content.queues[0].name=orders"
	const invoices = "manifest.content.queues[0].name=invoices"
	retried := render[applyHook](t, "apply.yaml", orders)[1].Spec.FailurePolicy.Rules[1].ExitCodes.Values

	// The Secret is filled before the server runs, so the Job must try again.
	r.upgrade(cluster)
	mountServiceAccount(operator, "nekoq", pods[1:])
	node.startSetup()
	r.await("sh", "-c", "kubectl get secret "+rootTokenKey.Name+" --output yaml | grep ' "+rootTokenKey.Key+": '")

	var exit *exec.ExitError
	_, err := apply(orders)
	require.ErrorAs(t, err, &exit)
	require.Contains(t, retried, exit.ExitCode(), err)

	startServers(node)
	r.awaitHTTP("https://" + node.address + ":9310/readyz")
	log, err := apply(orders)
	require.NoError(t, err)
	require.Contains(t, log, "created queues/orders")

	log, err = apply(invoices)
	require.NoError(t, err)
	require.NotContains(t, log, "deleted")

	// Only a yes deletes messages, and the Job does not wait for one.
	operator.login("nekoq."+namespace+".svc:9313", r.secret(caKey), r.secret(rootTokenKey))
	operator.run("nekoq", "mq", "pub", "--queue", "orders", "hello")
	_, err = apply(invoices + ",manifest.prune=true")
	require.ErrorAs(t, err, &exit)
	require.NotContains(t, retried, exit.ExitCode(), err)

	log, err = apply(invoices + ",manifest.prune=true,manifest.confirm[0]=queues/orders")
	require.NoError(t, err)
	require.Contains(t, log, "deleted queues/orders")

	operator.run("nekoq", "mq", "pub", "--queue", "invoices", "hello")
	log, err = apply(withManifest + ",manifest.prune=true,manifest.assumeYes=true")
	require.NoError(t, err)
	require.Contains(t, log, "deleted queues/invoices")
}

// runApplyHook runs the hook's container once, with the installed ConfigMap and Secret, and returns its output.
func (r *release) runApplyHook(job *pod, values string) (string, error) {
	text, err := template(r.t, values, "--show-only", "templates/apply.yaml")
	require.NoError(r.t, err)
	r.write("/run/hook.yaml", text)
	r.run("kubectl", "apply", "--dry-run=server", "--server-side", "--force-conflicts", "--warnings-as-errors", "-f", "/run/hook.yaml")

	job.set = render[statefulSet](r.t, "apply.yaml", values)[1]
	c := job.set.Spec.Template.Spec.Containers[0]
	for i, e := range c.Env {
		if e.Value == "" {
			c.Env[i].Value = r.secret(e.ValueFrom.Secret)
		}
	}

	manifest := r.run("kubectl", "get", "configmap", "nekoq-manifest", "--output", `jsonpath={.data.manifest\.json}`)
	for _, mount := range c.Mounts {
		switch mount.Name {
		case "cluster":
			job.write(mount.Path+"/"+caKey.Key, r.secret(caKey))
		case "values":
			job.write(mount.Path+"/manifest.json", manifest)
		}
	}
	return output("", nil, job.enter(job.command(c, c.Command...))...)
}

func TestChartAppliesAManifestOnlyWhenItIsSafe(t *testing.T) {
	t.Parallel()
	events := func(values string) []string {
		hook := render[applyHook](t, "apply.yaml", withManifest+","+values)[1]
		return strings.Split(hook.Metadata.Annotations["helm.sh/hook"], ",")
	}
	assert.Equal(t, []string{"post-install", "post-upgrade", "post-rollback"}, events("bootstrap=true"))
	assert.NotContains(t, events("bootstrap=false"), "post-install", "the pods wait for a restore")
	assert.NotContains(t, events("manifest.assumeYes=true"), "post-rollback", "the yes was for another change")
	assert.NotContains(t, events("manifest.confirm[0]=queues/orders"), "post-rollback")
}
