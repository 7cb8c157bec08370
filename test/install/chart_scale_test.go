package install_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// The hook runs with a stand-in for `nekoq cluster status`. TestChartCluster runs it against a cluster.
func TestScaleCheckFailsClosed(t *testing.T) {
	t.Parallel()
	const (
		three      = `echo '{"address": "nekoq-0.nekoq-peers.shop.svc:9311"}, {"address": "nekoq-2.nekoq-peers.shop.svc:9311"}'`
		five       = three + `; echo '{"address": "nekoq-4.nekoq-peers.shop.svc:9311"}'`
		noQuorum   = five + "; exit 3"
		rejected   = "echo the token is not valid >&2; exit 5"
		threePods  = "nekoq-0 nekoq-1 nekoq-2"
		fivePods   = threePods + " nekoq-3 nekoq-4"
		withSecret = "NEKOQ_TOKEN=nqt_a_b"
	)
	hook := render[statefulSet](t, "check-scale.yaml", "replicas=3,readReplicas=0")[0].Spec.Template.Spec.Containers[0]

	for name, c := range map[string]struct {
		status  string
		env     []string
		refusal string
	}{
		"the nodes were removed":  {three, []string{withSecret, "RECORDED_PODS=" + fivePods}, ""},
		"a node remains":          {five, []string{withSecret, "RECORDED_PODS=" + threePods}, "drop pod nekoq-4. Remove"},
		"dead token":              {rejected, []string{withSecret, "RECORDED_PODS=" + fivePods}, "drop pod nekoq-3 nekoq-4, and"},
		"dead token, same pods":   {rejected, []string{withSecret, "RECORDED_PODS=" + threePods}, ""},
		"no quorum":               {noQuorum, []string{withSecret, "RECORDED_PODS=" + fivePods}, "cannot confirm"},
		"no quorum, more pods":    {noQuorum, []string{withSecret, "RECORDED_PODS=nekoq-0"}, ""},
		"a read replica":          {rejected, []string{withSecret, "RECORDED_PODS=nekoq-replica-0 " + threePods}, "drop pod nekoq-replica-0,"},
		"scaled by hand":          {rejected, []string{withSecret, "RECORDED_PODS=" + threePods, "UNRECORDED_PODS=nekoq-3"}, "drop pod nekoq-3,"},
		"an earlier chart":        {rejected, []string{withSecret, "UNRECORDED_PODS=" + threePods}, ""},
		"the pods are not known":  {rejected, []string{withSecret}, "nothing records its pods"},
		"the token is missing":    {rejected, []string{"NEKOQ_CA=/etc/passwd"}, "nothing records its pods"},
		"the Secret was emptied":  {rejected, []string{"RECORDED_PODS=" + fivePods}, "cannot confirm"},
		"before the installation": {rejected, nil, ""},
	} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "status"), []byte(c.status), 0o600))
		command := slices.Concat(hook.Command, hook.Args)
		command[2] = "nekoq() { sh status; }\n" + command[2]
		env := append([]string{"NEKOQ_TOKEN=", "NEKOQ_CA=" + filepath.Join(dir, "ca.pem")}, c.env...)

		out, err := output(dir, env, command...)
		if c.refusal == "" {
			require.NoError(t, err, name)
			continue
		}
		require.Error(t, err, name)
		require.Contains(t, out, c.refusal, name)
		require.Contains(t, out, "checkScale=false", name)
	}
}

func TestScaleCheckCanBeSwitchedOff(t *testing.T) {
	t.Parallel()
	for values, hasHook := range map[string]bool{"checkScale=false": false, "checkScale=true": true, "checkScale=null": true} {
		text, err := template(t, values)
		require.NoError(t, err)
		if hasHook {
			require.Contains(t, text, "name: nekoq-check-scale", values)
		} else {
			require.NotContains(t, text, "name: nekoq-check-scale", values)
		}
	}
}
