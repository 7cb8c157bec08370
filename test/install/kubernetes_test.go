package install_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

const namespace = "shop"

// statefulSet is the part of the manifest that the test acts on.
type statefulSet struct {
	Kind string
	Spec struct {
		ServiceName string `yaml:"serviceName"`
		Template    struct {
			Spec struct {
				Security struct {
					User  string `yaml:"runAsUser"`
					Group string `yaml:"runAsGroup"`
				} `yaml:"securityContext"`
				InitContainers []container `yaml:"initContainers"`
				Containers     []container
			}
		}
	}
}

type container struct {
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef struct {
				FieldPath string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
			Secret secretKey `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Ports []struct {
		Name string
		Port int `yaml:"containerPort"`
	}
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

type secretKey struct{ Name, Key string }

type probe struct {
	HTTPGet struct{ Path, Port, Scheme string } `yaml:"httpGet"`
}

// The test acts as the kubelet and the cluster's DNS: it runs the commands, environment and probes of the
// manifest on simulated hosts, and follows its first comment.
func TestKubernetesManifest(t *testing.T) {
	t.Parallel()
	set := readStatefulSet(t)
	setup, server := set.Spec.Template.Spec.InitContainers[0], set.Spec.Template.Spec.Containers[0]
	operator, pods := newPods(t, set, 3)

	// Each pod waits in its init container for `kubectl exec`.
	var tokens tokens
	for i, p := range pods {
		p.waitForExit = p.start(p.command(setup, setup.Command...)...)
		if i == 0 {
			tokens = parseTokens(t, p.run(p.command(setup, "nekoq", "cluster", "init", "-o", "json")...))
		} else {
			p.await(p.command(setup, "nekoq", "cluster", "join", tokens.Join[i-1].Token)...)
		}
		p.waitForExit()
		p.waitForExit = p.start(p.command(server, server.Command...)...)
	}

	operator.login("nekoq."+namespace+".svc:9313", pods[0].run(pods[0].command(server, "cat", "/var/lib/nekoq/secrets/ca.pem")...), tokens.Root)
	operator.awaitVoters(3)
	operator.putAndGet("greeting")

	// All pods are replaced, and get new addresses. The first is alive without a quorum.
	for i, p := range pods {
		p.terminate()
		p.waitForExit()
		p.setAddress(fmt.Sprint("10.0.0.", 11+i))
	}
	publishNames(operator, pods)
	for _, p := range pods {
		p.run(p.command(setup, setup.Command...)...)
		p.start(p.command(server, server.Command...)...)
		operator.awaitHTTP(p.probeURL(server, server.Startup))
		operator.awaitHTTP(p.probeURL(server, server.Liveness))
	}

	for _, p := range pods {
		operator.awaitHTTP(p.probeURL(server, server.Readiness))
	}
	operator.get("greeting")
}

func readStatefulSet(t *testing.T) *statefulSet {
	file, err := os.Open("../../deploy/kubernetes/nekoq.yaml")
	require.NoError(t, err)
	defer file.Close()

	for decoder := yaml.NewDecoder(file); ; {
		var set statefulSet
		require.NoError(t, decoder.Decode(&set))
		if set.Kind == "StatefulSet" {
			return &set
		}
	}
}

type pod struct {
	*host
	name        string
	set         *statefulSet
	waitForExit func()
}

// newPods gives each pod the binary, a read-only file system and an empty volume.
func newPods(t *testing.T, set *statefulSet, n int) (operator *host, pods []*pod) {
	operator, hosts := newNetwork(t, n)
	bin := distFile(t, archiveName, "nekoq")
	operator.run("cp", bin, "/usr/bin")

	for i, h := range hosts {
		p := &pod{host: h, name: fmt.Sprint("nekoq-", i), set: set}
		p.run("cp", bin, "/usr/bin")
		p.run("hostname", p.name)
		p.sh(`mkdir -p /var/lib/nekoq
			mount -t tmpfs -o mode=2775,gid=` + set.Spec.Template.Spec.Security.Group + ` tmpfs /var/lib/nekoq
			mkdir /var/lib/nekoq/lost+found
			touch /run/hosts
			mount --bind /run/hosts /etc/hosts
			for dir in /etc /usr /var; do mount -o remount,bind,ro $dir; done`)
		pods = append(pods, p)
	}
	publishNames(operator, pods)
	return operator, pods
}

// publishNames makes the names of the pods resolve, and that of the client Service.
func publishNames(operator *host, pods []*pod) {
	names := fmt.Sprintf("%s nekoq.%s.svc\n", pods[1].address, namespace)
	for _, p := range pods {
		names += fmt.Sprintf("%s %s.%s.%s.svc\n", p.address, p.name, p.set.Spec.ServiceName, namespace)
	}

	operator.sh("echo '" + names + "' >/etc/hosts")
	for _, p := range pods {
		p.sh("echo '" + names + "' >/run/hosts")
	}
}

// command returns the command line that runs args as the user of a container, with its environment.
func (p *pod) command(c container, args ...string) []string {
	fields := map[string]string{"metadata.name": p.name, "metadata.namespace": namespace}
	env, references := []string{"KUBERNETES_SERVICE_HOST=10.0.0.254", "KUBERNETES_SERVICE_PORT=6443"}, []string{"$$", "$"}
	for _, e := range c.Env {
		value := strings.NewReplacer(references...).Replace(e.Value) + fields[e.ValueFrom.FieldRef.FieldPath]
		env = append(env, e.Name+"="+value)
		references = append(references, "$("+e.Name+")", value)
	}

	var expanded []string
	for _, arg := range args {
		expanded = append(expanded, strings.NewReplacer(references...).Replace(arg))
	}

	security := p.set.Spec.Template.Spec.Security
	return as(security.User, security.Group, slices.Concat(env, expanded)...)
}

func (p *pod) probeURL(c container, probe probe) string {
	ports := map[string]int{}
	for _, port := range c.Ports {
		ports[port.Name] = port.Port
	}

	get := probe.HTTPGet
	require.Contains(p.t, ports, get.Port)
	return fmt.Sprintf("%s://%s:%d%s", strings.ToLower(get.Scheme), p.address, ports[get.Port], get.Path)
}
