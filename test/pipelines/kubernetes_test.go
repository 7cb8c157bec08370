package pipelines_test

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"go.yaml.in/yaml/v4"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/test/harness"
)

// manifest has the fields that the test acts on, of all objects of a file.
type manifest struct {
	Spec struct {
		Template struct {
			Spec struct {
				Containers []struct {
					Command []string
					Env     []struct {
						Name, Value string
						ValueFrom   struct {
							Secret struct{ Key string } `yaml:"secretKeyRef"`
						} `yaml:"valueFrom"`
					}
				}
			}
		}
		SecretRefs []struct{ Parameter, Key string } `yaml:"secretTargetRef"`
		Triggers   []struct{ Metadata map[string]string }
	}
}

// The test acts as the kubelet and as KEDA, with the tokens that the manual creates.
func TestKubernetesRuntimesScaleFromZero(t *testing.T) {
	slow.Test(t, "starts a cluster")
	t.Parallel()
	m := readManifest(t, "../../deploy/kubernetes/connect.yaml")
	container, trigger := m.Spec.Template.Spec.Containers[0], m.Spec.Triggers[0].Metadata
	c := &cluster{Cluster: harness.StartCluster(t, bin, process.StableLeader("pipelines.heartbeat_interval=200ms")...)}
	secret := documentedTokens(c)

	metric, err := url.Parse(trigger["url"])
	require.NoError(t, err)
	require.Equal(t, "https://nekoq.default.svc:9310", metric.Scheme+"://"+metric.Host)
	require.Equal(t, "bearer", trigger["authMode"])
	require.Equal(t, "token", m.Spec.SecretRefs[0].Parameter)
	scaler := *c.Nodes[1]
	scaler.Token = secret[m.Spec.SecretRefs[0].Key]
	awaitMetric := func(want string) {
		c.Eventually("the metric is "+want, func(ctx context.Context) error {
			body, err := scaler.Get(ctx, metric.RequestURI())
			if err == nil && gjson.GetBytes(body, trigger["valueLocation"]).Raw != want {
				err = fmt.Errorf("%s", body)
			}
			return err
		})
	}

	c.declareAll("in", "out")
	c.apply("{name: a, source: {queue: in}, sink: {topic: out}, labels: {pool: kubernetes}}")
	awaitMetric("0")
	c.publish("in", "{}")
	awaitMetric("1")

	local := map[string]string{"nekoq:9313": c.Nodes[0].Native, "/etc/nekoq/ca.pem": c.CAFile}
	var env []string
	for _, e := range container.Env {
		env = append(env, e.Name+"="+local[e.Value]+secret[e.ValueFrom.Secret.Key])
	}
	pod, err := process.Start(c.Dir, "pod", append(env, "XDG_CONFIG_HOME="+c.Dir), bin, container.Command[1:]...)
	require.NoError(t, err)
	t.Cleanup(pod.Kill)

	c.take("out", 1)
	awaitMetric("0")
}

func readManifest(t *testing.T, path string) (m manifest) {
	file, err := os.Open(path)
	require.NoError(t, err)
	defer file.Close()

	for decoder := yaml.NewDecoder(file); ; {
		if err := decoder.Decode(&m); err != nil {
			require.ErrorIs(t, err, io.EOF)
			return m
		}
	}
}

// documentedTokens runs the manual's commands that create tokens, and returns those by their keys in the Secret.
func documentedTokens(c *cluster) map[string]string {
	page, err := os.ReadFile("../../docs/reference/pipelines.md")
	require.NoError(c.T, err)
	commands := regexp.MustCompile(`(?m)^(\w+=\$\()?nekoq auth .*\n`).FindAllString(string(page), -1)

	sh := exec.CommandContext(c.T.Context(), "sh", "-ec", `nekoq() { "$0" "$@"; }; {`+"\n"+strings.Join(commands, "")+`} >&2; echo $runtime $scaler`, bin)
	sh.Env, sh.Stderr = c.Env(c.Nodes[0].Token), c.T.Output()
	out, err := sh.Output()
	require.NoError(c.T, err)

	tokens := strings.Fields(string(out))
	require.Len(c.T, tokens, 2)
	return map[string]string{"runtime-token": tokens[0], "scaler-token": tokens[1]}
}
