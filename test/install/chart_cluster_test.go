package install_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

var (
	caKey        = secretKey{"nekoq-cluster", "ca.pem"}
	rootTokenKey = secretKey{"nekoq-cluster", "root-token"}
)

// release is the chart, installed on a real API server. The test acts as the kubelet and the DNS.
type release struct {
	*host        // the operator's
	pods  []*pod // five voters and a read replica
}

func TestChartCluster(t *testing.T) {
	t.Parallel()
	sets := render[statefulSet](t, "statefulsets.yaml", "replicas=3")
	operator, pods := newPods(t, sets[1], 6)
	pods[5].name, pods[5].set = "nekoq-replica-0", sets[0]
	publishNames(operator, pods)
	startAPIServer(operator)
	r := &release{operator, pods}

	r.validate()
	r.bootstrapWithACrash()
	r.putAndGet("greeting")
	r.loseFirstVolume()
	r.scale()
	r.scrape()
	r.checkForCopies()
	r.replaceRevokedRootToken()
	r.recoverFromThirdPod()
	r.get("greeting")
}

// validate also covers the objects and values that the other steps do not install.
func (r *release) validate() {
	for _, values := range []string{"backup.existingClaim=nfs", "antiAffinity=preferred,readReplicas=0,replicas=1"} {
		text, err := template(r.t, values)
		require.NoError(r.t, err)
		r.write("/run/objects.yaml", text)
		r.await("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f", "/run/objects.yaml")
	}
}

func (r *release) bootstrapWithACrash() {
	r.upgrade("bootstrap=false")
	mountServiceAccount(r.host, "nekoq", r.pods)
	for _, p := range r.pods[:3] {
		p.startSetup()
		p.awaitLog("bootstrap is false")
	}

	// The first pod is killed after it has created the cluster, but before it could record that.
	first := r.pods[0]
	r.run("kubectl", "patch", "secret", caKey.Name, "-p", `{"immutable": true}`)
	r.upgrade("bootstrap=true")
	first.awaitLog("422 Unprocessable")
	first.crash()
	ca := first.run("cat", "/var/lib/nekoq/secrets/ca.pem")
	r.run("kubectl", "delete", "secret", caKey.Name)
	notes := r.upgrade("bootstrap=true")

	first.startSetup()
	startServers(r.pods[:3]...)
	r.awaitReady(r.pods[:3]...)
	require.Equal(r.t, ca, r.secret(caKey))

	// The name stands in for the forwarded port.
	r.sh("echo " + r.pods[1].address + " localhost >>/etc/hosts")
	login := regexp.MustCompile(`(?s)another terminal:\n\n(.*?)\n\n`).FindStringSubmatch(notes)
	require.NotNil(r.t, login, notes)
	r.await("sh", "-ec", "cd /run\n"+login[1])
	r.awaitVoters(3)
}

func (r *release) loseFirstVolume() {
	first, ca, token := r.pods[0], r.secret(caKey), r.secret(rootTokenKey)
	for _, p := range r.pods[:3] {
		p.crash()
	}
	first.sh("find /var/lib/nekoq -mindepth 1 -delete")

	// The pod creates no second cluster while the others are down, even if the Secret is lost too.
	first.startSetup()
	first.awaitLog("waiting: ")
	r.run("kubectl", "delete", "secret", caKey.Name)
	r.upgrade("replicas=3")
	first.awaitLog("pod nekoq-1 has not reported an empty volume")

	for _, p := range r.pods[1:3] {
		p.startSetup()
	}
	startServers(r.pods[1:3]...)
	first.awaitLog("lacks the key root-token")
	r.run("kubectl", "patch", "secret", caKey.Name, "-p", `{"stringData": {"root-token": "`+token+`"}}`)
	first.waitForExit()

	// A join that was killed before its last write starts again.
	first.run("rm", "/var/lib/nekoq/node.json")
	first.startSetup()
	startServers(first)
	r.awaitVoters(3)
	require.Equal(r.t, ca, r.secret(caKey))
}

func (r *release) scale() {
	token := r.secret(rootTokenKey)
	require.NoError(r.t, r.checkScale("replicas=5"))
	r.upgrade("replicas=5")
	require.Equal(r.t, token, r.secret(rootTokenKey))

	for _, p := range r.pods[3:] {
		p.startSetup()
	}
	startServers(r.pods[3:]...)
	r.awaitVoters(5)
	r.awaitReady(r.pods...)
	require.Regexp(r.t, `nekoq-replica-0 +replica`, r.await("nekoq", "cluster", "status"))
	require.ErrorContains(r.t, r.checkScale("replicas=3"), "drop pod nekoq-")
}

// checkScale runs the hook of an upgrade.
func (r *release) checkScale(values string) error {
	job := pod{host: r.host, set: render[statefulSet](r.t, "check-scale.yaml", values)[0]}
	c := job.set.Spec.Template.Spec.Containers[0]
	job.write(c.Mounts[0].Path+"/"+caKey.Key, r.secret(caKey))
	for i, e := range c.Env {
		if e.ValueFrom.Secret.Name != "" {
			c.Env[i].Value = r.secret(e.ValueFrom.Secret)
		}
	}
	_, err := output("", nil, job.enter(job.command(c, slices.Concat(c.Command, c.Args)...))...)
	return err
}

type serviceMonitor struct {
	Spec struct {
		Endpoints []struct {
			Scheme, Path  string
			Authorization struct{ Credentials secretKey }
			TLS           struct {
				ServerName string `yaml:"serverName"`
				CA         struct{ Secret secretKey }
			} `yaml:"tlsConfig"`
		}
	}
}

// scrape does what the ServiceMonitor tells Prometheus to do, after a rotation of the CA.
func (r *release) scrape() {
	e := render[serviceMonitor](r.t, "servicemonitor.yaml", "serviceMonitor.enabled=true")[0].Spec.Endpoints[0]
	r.await("nekoq", "cluster", "ca", "rotate", "--timeout", wait.Timeout.String())
	r.await("sh", "-c", "sleep 1; kubectl get secret "+caKey.Name+` -o 'jsonpath={.data.ca\.pem}' | base64 -d | grep -c BEGIN | grep -vx 1`)
	var token string
	wait.NoError(r.t, "the leader publishes a token", func() error {
		if token = r.secret(e.Authorization.Credentials); token == "" {
			return errors.New("there is none")
		}
		return nil
	})

	r.write("/run/prometheus.pem", r.secret(e.TLS.CA.Secret))
	url := e.Scheme + "://" + e.TLS.ServerName + ":9310"
	curl := "curl --silent --cacert /run/prometheus.pem --oauth2-bearer " + token
	for _, p := range r.pods {
		require.Contains(r.t, r.await("sh", "-c", curl+" --fail --connect-to ::"+p.address+": "+url+e.Path), "nekoq_peer_nodes")
	}
	r.await("sh", "-c", curl+" --output /dev/null --write-out %{http_code} "+url+"/v1/warehouse/kv/greeting | grep 403")
}

// upgrade installs or upgrades the release, and returns its notes. No controller would run the hook.
func (r *release) upgrade(values string) string {
	return r.await(slices.Concat(strings.Fields("helm upgrade --install --no-hooks"), chartArgs(r.t, values))...)
}

// awaitReady waits until the pods pass their probes, and listen on the ports that they declare.
func (r *release) awaitReady(pods ...*pod) {
	for _, p := range pods {
		server := p.set.Spec.Template.Spec.Containers[0]
		for _, probe := range []probe{server.Startup, server.Liveness, server.Readiness} {
			r.awaitHTTP(p.probeURL(server, probe))
		}
		script := "sockets=$(ss --listening --tcp --numeric)"
		for _, port := range server.Ports {
			script += fmt.Sprintf(`; echo "$sockets" | grep -E '(\*|0\.0\.0\.0):%d '`, port.Port)
		}
		p.await("sh", "-ec", script)
	}
}

func (p *pod) startSetup() {
	setup := p.set.Spec.Template.Spec.InitContainers[0]
	p.waitForExit = p.start(p.command(setup, setup.Command...)...)
}

// startServers starts the containers of each pod once its init container has finished.
func startServers(pods ...*pod) {
	for _, p := range pods {
		p.waitForExit()
		for _, c := range p.set.Spec.Template.Spec.Containers {
			p.start(p.command(c, c.Command...)...)
		}
	}
}
