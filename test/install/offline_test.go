package install_test

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const dataDir = "/var/lib/nekoq"

// operator is root on a host with the package. Its working directory is closed to the service's user.
type operator struct {
	*host
	tried map[string]bool // the commands that sudo has run
}

func newOperator(t *testing.T) *operator {
	o := &operator{host: newHost(t), tried: map[string]bool{}}
	o.run("dpkg", "--install", distFile(t, packageName))
	o.sh("mkdir -m 700 /run/root; install -d -o nekoq -g nekoq -m 700 /run/store")
	return o
}

// sudo runs a nekoq command as root, and checks that the service's directories have no file of another user.
func (o *operator) sudo(command, rest string) string {
	o.t.Helper()
	out := o.sh("cd; umask 077; exec 2>&1; nekoq " + command + " " + rest)
	o.checkOwner(command)
	return out
}

func (o *operator) checkOwner(command string) {
	o.t.Helper()
	o.tried[command] = true
	assert.Empty(o.t, o.sh("find /var/lib/nekoq* /run/store -ignore_readdir_race ! -user nekoq -o ! -group nekoq"), "after "+command)
}

// sudoFails is sudo for a command that must fail.
func (o *operator) sudoFails(command, rest string) string {
	o.t.Helper()
	return o.sudo(command, rest+" && exit 1; true")
}

func (o *operator) emptyDataDir() { o.run("find", dataDir, "-mindepth", "1", "-delete") }

// whileServing runs the service during do.
func (o *operator) whileServing(do func()) {
	wait := startUnit(o.host)
	o.awaitHTTP("https://127.0.0.1:9310/readyz")
	do()
	o.terminate()
	wait()
}

// commandsWithADataDir returns the commands of the reference that write or read a data directory without a server.
func commandsWithADataDir(t *testing.T) (commands []string) {
	reference, err := os.ReadFile("../../docs/reference/cli.md")
	require.NoError(t, err)
	for _, section := range strings.Split(string(reference), "\n### nekoq ")[1:] {
		command := strings.TrimSpace(regexp.MustCompile(`^[a-z -]+`).FindString(section))
		readsOnlySettings := strings.HasPrefix(command, "settings ")
		if strings.Contains(section, "\n- `--data-dir") && command != "serve" && !readsOnlySettings {
			commands = append(commands, command)
		}
	}
	return commands
}

// Root passes no --data-dir, except to create a node, and its own files are closed to the service's user.
func TestEveryOfflineCommandKeepsTheOwnerOfTheDataDirectory(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	const founding = " --nodes 1 --advertise 127.0.0.1"
	o.sh("echo NEKOQ_BACKUP__URL=file:///run/store >>/etc/nekoq/nekoq.env")

	created := o.sudo("cluster init", "--data-dir "+dataDir+founding)
	assert.Contains(t, created, "It is saved in context")
	cluster := regexp.MustCompile(`[0-9a-f]{32}`).FindString(created)
	o.sudo("cluster key export", ">cluster.key")
	o.whileServing(func() {
		o.putAndGet("greeting")
		token := regexp.MustCompile(`nqt_\S+`).FindString(o.sudo("auth recover", ""))
		o.await("nekoq", "kv", "put", "recovered", "yes", "--token", token)
		o.sh("cd; umask 077; nekoq backup saved.nqb")
		o.await("nekoq", "backup", "verify", "file:///run/store", "--key", "/run/root/cluster.key")

		o.sh("install -d -o nekoq -g nekoq /var/lib/nekoq-joined")
		joinToken := regexp.MustCompile(`nqj1\.\S+`).FindString(o.run("nekoq", "cluster", "invite", "n2"))
		o.sudo("cluster join", joinToken+" --data-dir /var/lib/nekoq-joined --advertise 127.0.0.2")
	})

	assert.Contains(t, o.sudoFails("cluster skip-entry", "999999 --yes"), "999999")
	o.sudo("cluster recover", "--yes")
	o.whileServing(func() { o.get("greeting") })

	o.emptyDataDir()
	o.sudo("restore", "saved.nqb --key cluster.key")
	o.emptyDataDir()
	o.sh("cp -r /run/store /run/root/store")
	o.sudo("restore", "file:///run/root/store --key cluster.key --cluster "+cluster)

	o.emptyDataDir()
	waitForFollower := o.start("nekoq", "standby", "follow", "file:///run/store", "--key", "/run/root/cluster.key", "--cluster", cluster)
	o.await("sh", "-c", "nekoq standby status | grep 'current as of'")
	o.checkOwner("standby follow")
	o.sudo("standby status", "|| true")
	o.sudo("standby promote", "--drill"+founding)
	o.sudo("standby promote", "--yes"+founding)
	waitForFollower()
	o.whileServing(func() {})

	o.emptyDataDir()
	o.sh("cd; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=ca -days 3650 -keyout ca.key -out ca.crt")
	o.sudo("cluster init", "--ca-cert ca.crt --sign-by-hand --data-dir "+dataDir+founding)
	o.sudo("cluster csr", ">node.csr")
	o.sh("cd; umask 077; nekoq cluster sign node.csr --ca-cert ca.crt --ca-key ca.key >node.crt")
	o.sudo("cluster install", "node.crt")
	o.whileServing(func() {})

	assert.ElementsMatch(t, commandsWithADataDir(t), slices.Collect(maps.Keys(o.tried)), "this test must run each such command")
}

func TestRootIsNotMisdirectedByTheOwnerOfTheDataDirectory(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	o.sudo("cluster init", "--nodes 1 --advertise 127.0.0.1 --data-dir "+dataDir)
	o.whileServing(func() {})
	o.sh("umask 077; echo private >/run/private")
	asService := func(script string) { o.run(as("nekoq", "nekoq", "sh", "-ec", "cd "+dataDir+"; "+script)...) }

	asService("ln -s /run/private auth-recovery.new; mv secrets/cluster.key key; ln -s /run/private secrets/cluster.key")
	assert.Contains(t, o.sudoFails("auth recover", ""), "belongs to user root")
	assert.Contains(t, o.sudoFails("cluster key export", ""), "belongs to user root")
	assert.Equal(t, "root private", o.sh("echo $(stat --format %U /run/private) $(cat /run/private)"))
}

func TestOfflineCommandsFindAndEnterTheDataDirectory(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	assert.Contains(t, o.sudoFails("auth recover", ""), dataDir+" is not a node's data directory")

	o.sh("echo NEKOQ_TELEMETRY__LOG_LEVEL=loud >>/etc/nekoq/nekoq.env")
	assert.Contains(t, o.sudoFails("cluster recover", ""), "NEKOQ_TELEMETRY__LOG_LEVEL", "the service's environment applies")

	// The owner of a container's volume has no account, and cannot reach it from outside.
	const volume = "/run/root/volume"
	o.sh("install -d -o 10001 -g 10001 -m 700 " + volume + `; printf '[node]\ndata_dir = "` + volume + `"\n' >/run/root/n1.toml`)
	o.sudo("cluster init", "--nodes 1 --advertise 127.0.0.1 --data-dir "+volume)
	for _, command := range []string{
		"nekoq auth recover --config n1.toml",
		"NEKOQ_CONFIG=n1.toml nekoq auth recover",
		"NEKOQ_NODE__DATA_DIR=volume nekoq auth recover",
	} {
		o.sh("cd; " + command + "; test -f volume/auth-recovery")
		assert.Empty(t, o.run("find", volume, "!", "-uid", "10001"), command)
		o.run("rm", volume+"/auth-recovery")
	}

	stranger := strings.Join(as("nobody", "nogroup", "nekoq"), " ")
	for _, command := range []string{"auth recover", "cluster recover", "settings check --data-dir " + dataDir} {
		assert.Contains(t, o.sh("cd /; ! "+stranger+" "+command+" 2>&1"), dataDir+" belongs to user nekoq", command)
	}
}
