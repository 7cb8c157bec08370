package install_test

import (
	"path"
	"strings"

	"github.com/stretchr/testify/require"

	"nekoq/internal/storedtoken"
)

// replaceRevokedRootToken revokes the Secret's token, while the operator has another.
func (r *release) replaceRevokedRootToken() {
	first := r.pods[0]
	first.run("install", "-d", "-m", "777", path.Dir(storedtoken.Path))
	lasting := r.await("nekoq", "auth", "token", "create")
	r.sh("echo " + lasting + " | nekoq context set nekoq --token -")

	id := strings.Split(r.secret(rootTokenKey), "_")[1]
	r.await("nekoq", "auth", "token", "revoke", id)
	r.await("sh", "-c", "nekoq cluster attention | grep 'root-token of the Secret nekoq-cluster was revoked'")
	require.ErrorContains(r.t, r.checkScale("replicas=1"), "the token or session is not valid")

	r.run("kubectl", "patch", "secret", rootTokenKey.Name, "-p", `{"stringData": {"root-token": "`+lasting+`"}}`)
	r.await("sh", "-c", "nekoq cluster attention -o json >/run/notices; grep -q notices /run/notices && ! grep stored_token /run/notices")
}

// recoverFromThirdPod follows the manual's steps for a lost quorum.
func (r *release) recoverFromThirdPod() {
	survivor := r.pods[2]
	oldCA := r.secret(caKey)
	for _, p := range r.pods {
		p.crash()
		if p != survivor {
			p.sh("find /var/lib/nekoq -mindepth 1 -delete")
		}
	}
	r.upgrade("replicas=3")
	r.pods[0].startSetup()
	r.pods[0].awaitLog("kubectl delete secret nekoq-cluster")

	survivor.run(survivor.command(survivor.set.Spec.Template.Spec.Containers[0], "nekoq", "cluster", "recover", "--yes")...)
	survivor.startSetup()
	startServers(survivor)
	r.pods[1].startSetup()
	startServers(r.pods[:2]...)

	require.NotEqual(r.t, oldCA, r.secret(caKey))
	r.write("/run/ca.pem", r.secret(caKey))
	r.run("nekoq", "context", "set", "nekoq", "--ca", "/run/ca.pem")
	r.awaitVoters(3)
}

// checkForCopies runs the readiness probe and the preStop hook of each pod, which must not wait in a healthy cluster.
func (r *release) checkForCopies() {
	type set struct {
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Lifecycle struct {
							PreStop struct{ Exec struct{ Command []string } } `yaml:"preStop"`
						}
						Readiness struct {
							Get struct {
								Headers []struct{ Name, Value string } `yaml:"httpHeaders"`
							} `yaml:"httpGet"`
						} `yaml:"readinessProbe"`
					}
				}
			}
		}
	}
	checks := render[set](r.t, "statefulsets.yaml", "readReplicas=0")[0].Spec.Template.Spec.Containers[0]
	header := checks.Readiness.Get.Headers[0]

	for _, p := range r.pods {
		server := p.set.Spec.Template.Spec.Containers[0]
		curl := "curl --silent --insecure " + p.probeURL(server, server.Readiness) + " --header '" + header.Name + ": "
		r.await("sh", "-c", curl+header.Value+"' --fail")
		r.await("sh", "-c", curl+"misspelt' | grep 'streams or stop'") // the server reads that header
		p.run(p.command(server, checks.Lifecycle.PreStop.Exec.Command...)...)
	}
}
