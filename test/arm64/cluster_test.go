package arm64

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

var bin string

func TestMain(m *testing.M) { harness.Main(m, &bin) }

// emulatedBinary builds nekoq for arm64, and returns a script that runs it under qemu. The flags are those of
// test/platforms, so that both share what they compile.
func emulatedBinary(t *testing.T) string {
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(dir, "nekoq"), "nekoq/cmd/nekoq")
	build.Env = append(build.Environ(), "GOARCH=arm64", "CGO_ENABLED=0", process.BuildGC,
		"GOFLAGS="+os.Getenv("GOFLAGS")+" '-gcflags=all=-dwarf=false -N -l'")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)

	// The emulator cannot map the default of 64 GiB.
	const script = "#!/bin/sh\nNEKOQ_STATE__MMAP_BYTES=1073741824 exec qemu-aarch64-static \"${0%/*}/nekoq\" \"$@\"\n"
	path := filepath.Join(dir, "emulated")
	require.NoError(t, os.WriteFile(path, []byte(script), 0o700))
	return path
}

func TestNodesOfBothProcessorsAgree(t *testing.T) {
	require.Equal(t, "amd64", runtime.GOARCH, "the other nodes must have another processor")

	c := harness.Prepare(t, bin, 3, process.StableLeader(harness.NoCatchUpHold, "alerts.interval=1s")...)
	emulated := c.Nodes[2]
	emulated.UseBinary(emulatedBinary(t))
	c.Start()

	for i, leader := range []*process.Nekoq{c.Nodes[0], emulated} {
		wait.For(t, leader.ID+" leads", func() bool {
			c.Nekoq("cluster", "transfer", leader.ID)
			return c.Leader() == leader
		})
		useServices(c, fmt.Sprint("round", i))
		c.RequireEqualHashes()
	}

	emulated.Kill()
	c.Leader()
	useServices(c, "missed")
	c.Restart(emulated)
	c.RequireEqualHashes()
	c.MustNekoq("cluster", "verify", "--content")
}

const jobFile = `jobs:
  - name: NAME
    schedule: {cron: "0 3 * * *", zone: Europe/Berlin}
    target: {worker: {queue: NAME}}
`

// useServices writes to the replicated services, with objects of one name.
func useServices(c *harness.Cluster, name string) {
	run := func(command string) string {
		return c.MustNekoq(strings.Fields(strings.ReplaceAll(command, "NAME", name))...)
	}

	run("kv put NAME größe")
	require.Contains(c.T, run("kv get NAME"), "größe")
	run("lock NAME -- /bin/true")
	run("config publish default/NAME/rate 0.1")
	run("id create NAME")
	run("id next NAME")

	jobs := filepath.Join(c.Dir, "jobs.yaml")
	require.NoError(c.T, os.WriteFile(jobs, []byte(strings.ReplaceAll(jobFile, "NAME", name)), 0o600))
	run("job apply -f " + jobs)
	run("job run NAME")

	run("mq topics create NAME")
	run("mq queues create NAME")
	run("mq bind NAME NAME")
	run("mq pub NAME first")
	run("mq pub NAME second")
	require.Contains(c.T, run("mq sub NAME -n 1 --raw"), "first")

	run("mq topics create NAME-alerts --keep-messages 10")
	run("alert set NAME --queue NAME --backlog 0 --topic NAME-alerts")
	wait.For(c.T, "the alert fires", func() bool { return strings.Contains(run("alert list"), "queue "+name) })
}
