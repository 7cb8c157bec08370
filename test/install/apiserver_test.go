package install_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// program returns the path of a program that `make deps` installs from a package of conda-forge.
func program(t *testing.T, condaPackage, name string) string {
	cache, _ := os.UserCacheDir()
	path := filepath.Join(cache, "nekoq", condaPackage, "bin", name)
	require.FileExists(t, path, "run make deps")
	return path
}

// startAPIServer runs a kube-apiserver without controllers on the client host of a network, and sets up
// kubectl and helm there. The namespace warns of pods that violate the restricted Pod Security Standard.
func startAPIServer(h *host) {
	h.run("ln", "-sf", program(h.t, "kubernetes-helm", "helm"), program(h.t, "kubernetes-client", "kubectl"), "/usr/bin")
	h.sh(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:10.0.0.254 -keyout /run/api.key -out /run/api.crt
		echo secret,admin,1,system:masters >/run/tokens.csv
		kubectl config set-cluster test --server https://10.0.0.254:6443 --certificate-authority /run/api.crt
		kubectl config set-credentials admin --token secret
		kubectl config set-context test --cluster test --user admin --namespace ` + namespace + `
		kubectl config use-context test`)

	h.start("etcd", "--data-dir=/run/etcd", "--listen-client-urls=http://127.0.0.1:2379",
		"--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380")
	// The server gives up if its start takes too long, as it can on a busy machine.
	h.start("sh", "-c", `until GOGC=400 "$@"; do sleep 1; done`, "sh", program(h.t, "kubernetes-server", "kube-apiserver"),
		"--etcd-servers=http://127.0.0.1:2379", "--advertise-address=10.0.0.254", "--service-cluster-ip-range=10.96.0.0/24",
		"--authorization-mode=RBAC", "--token-auth-file=/run/tokens.csv", "--tls-cert-file=/run/api.crt", "--tls-private-key-file=/run/api.key",
		"--service-account-issuer=https://10.0.0.254", "--service-account-key-file=/run/api.crt", "--service-account-signing-key-file=/run/api.key")
	h.awaitHTTP("https://10.0.0.254:6443/readyz")
	h.run("kubectl", "create", "namespace", namespace)
	h.run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/warn=restricted")
}

// mountServiceAccount gives pods the files with which they reach the API server.
func mountServiceAccount(operator *host, account string, pods []*pod) {
	token, ca := operator.run("kubectl", "create", "token", account), operator.run("cat", "/run/api.crt")
	for _, p := range pods {
		p.write(accountDir+"/token", token)
		p.write(accountDir+"/ca.crt", ca)
		p.write(accountDir+"/namespace", namespace)
	}
}

func (h *host) write(path, text string) {
	h.run("sh", "-ec", `umask 022; mkdir -p "${1%/*}"; printf %s "$2" >"$1"`, "sh", path, text)
}

// secret returns a value of a Secret, or "" if it is not set.
func (h *host) secret(ref secretKey) string {
	return h.run("kubectl", "get", "secret", ref.Name, "--template", `{{with index .data "`+ref.Key+`"}}{{base64decode .}}{{end}}`)
}
