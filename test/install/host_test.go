package install_test

import (
	"bufio"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// host is a simulated machine: a set of mount, network, PID and UTS namespaces. Its changes to /etc, /usr and
// /var stay in memory, its empty /run hides the real systemd, and its processes end with the test.
type host struct {
	t       *testing.T
	pid     string // of its init process, as the test sees it
	address string
	log     string // the file with the output of the command that start ran last
}

// boot is the init process of a host. It ends when its standard input is closed.
const boot = `
	read -r pid _ </proc/self/stat
	mount -t proc proc /proc
	mount -t tmpfs -o mode=755 tmpfs /run
	for dir in /etc /usr /var; do
		mkdir -p /run/upper$dir /run/work$dir
		mount -t overlay -o lowerdir=$dir,upperdir=/run/upper$dir,workdir=/run/work$dir overlay $dir
	done
	ip link set lo up
	echo "$pid"
	read -r _ || true`

// searchPath has the directories of the system's tools and of the installed binary.
const searchPath = "PATH=/usr/sbin:/usr/bin:/sbin:/bin"

func asRoot(args ...string) []string {
	if os.Geteuid() != 0 {
		return append([]string{"sudo"}, args...)
	}
	return args
}

func newHost(t *testing.T) *host {
	args := asRoot("unshare", "--mount", "--propagation", "private", "--net", "--uts", "--pid", "--kill-child", "env", searchPath, "sh", "-ec", boot)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)

	require.NoError(t, cmd.Start(), "this test needs root or sudo")
	t.Cleanup(func() {
		_ = stdin.Close()
		_ = cmd.Wait()
	})

	pid, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err, "this test needs root or sudo, namespaces and overlayfs")
	return &host{t: t, pid: strings.TrimSpace(pid)}
}

// newNetwork returns n hosts, and one more for clients that also bridges them.
func newNetwork(t *testing.T, n int) (client *host, hosts []*host) {
	client = newHost(t)
	client.sh("ip link add bridge0 up type bridge; ip address add 10.0.0.254/24 dev bridge0")

	for i := 1; i <= n; i++ {
		h := newHost(t)
		run(t, "", nil, asRoot("nsenter", "--target", client.pid, "--net", "env", searchPath,
			"ip", "link", "add", "port"+strconv.Itoa(i), "up", "master", "bridge0", "type", "veth", "peer", "name", "eth0", "netns", h.pid)...)
		h.setAddress("10.0.0." + strconv.Itoa(i))
		hosts = append(hosts, h)
	}
	return client, hosts
}

func (h *host) setAddress(address string) {
	h.address = address
	h.sh("ip link set eth0 up; ip address flush dev eth0; ip address add " + address + "/24 dev eth0")
}

// enter returns the command line that runs args on the host, as root and with a clean environment.
func (h *host) enter(args []string) []string {
	return asRoot(slices.Concat([]string{"nsenter", "--target", h.pid, "--mount", "--net", "--uts", "--pid", "env", "-i", searchPath, "HOME=/run/root"}, args)...)
}

func (h *host) run(args ...string) string {
	h.t.Helper()
	return run(h.t, "", nil, h.enter(args)...)
}

func (h *host) sh(script string) string {
	h.t.Helper()
	return h.run("sh", "-ec", script)
}

// await repeats a command until it succeeds, and returns its output.
func (h *host) await(args ...string) (out string) {
	h.t.Helper()
	wait.NoError(h.t, "the command succeeds", func() (err error) {
		out, err = output("", nil, h.enter(args)...)
		return err
	})
	return out
}

// awaitHTTP waits for a successful response. Like the kubelet, it does not verify the certificate.
func (h *host) awaitHTTP(url string) {
	h.t.Helper()
	h.await("curl", "--fail", "--silent", "--show-error", "--insecure", "--max-time", "30", url)
}

// start runs a command in the background. waitForExit checks that it exits with 0.
func (h *host) start(args ...string) (waitForExit func()) {
	log, err := os.CreateTemp(h.t.TempDir(), "log")
	require.NoError(h.t, err)
	defer log.Close()
	h.log = log.Name()

	args = h.enter(slices.Concat([]string{"sh", "-c", `echo $$ >>/run/pids; exec "$@"`, "sh"}, args))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(h.t, cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()

	h.t.Cleanup(func() {
		text, _ := os.ReadFile(log.Name())
		if h.t.Failed() {
			h.t.Logf("output on %s:\n%s", h.address, text)
		}
	})
	return func() {
		h.t.Helper()
		require.NoError(h.t, wait.Receive(h.t, "the exit of "+strings.Join(args, " "), done))
	}
}

// awaitLog waits until the command that start ran last has printed a text.
func (h *host) awaitLog(text string) {
	h.t.Helper()
	h.await("grep", "--fixed-strings", text, h.log)
}

// crash kills the commands that start ran, and waits until they are gone.
func (h *host) crash() {
	h.sh(`for pid in $(cat /run/pids); do while kill -KILL "$pid"; do sleep 0.05; done; done; : >/run/pids`)
}

// terminate sends SIGTERM to the command that start ran last.
func (h *host) terminate() { h.sh(`kill "$(tail -n 1 /run/pids)"`) }

// as returns the command line that runs args as a user, without any privileges.
func as(user, group string, args ...string) []string {
	return append([]string{"setpriv", "--reuid", user, "--regid", group, "--clear-groups", "--no-new-privs", "--bounding-set", "-all", "env", "HOME=/nonexistent"}, args...)
}
