package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

const commandHosts = 20

// measureHostCommand compares the time to run /bin/true on all hosts with Ansible, from the start of the
// CLI to its exit.
func (s *settings) measureHostCommand(ctx context.Context) error {
	ansible, err := findPeerProgram("ansible")
	if err != nil {
		return err
	}
	f, err := s.startFleet(ctx, "command", 3)
	if err != nil {
		return err
	}
	defer f.close()
	if err := f.addHosts(ctx, "web", commandHosts); err != nil {
		return err
	}

	// Ansible at its fastest: no SSH, no search for Python, modules through a pipe, all hosts at once.
	inventory := filepath.Join(f.dir, "inventory")
	hosts := fmt.Appendf(nil, "web[1:%d] ansible_connection=local ansible_python_interpreter=/usr/bin/python3\n", commandHosts)
	if err := os.WriteFile(inventory, hosts, 0o600); err != nil {
		return err
	}
	env := []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + f.dir, "LC_ALL=C.UTF-8",
		"ANSIBLE_PIPELINING=true", "ANSIBLE_REMOTE_TMP=" + filepath.Join(f.dir, "ansible"), fmt.Sprintf("ANSIBLE_FORKS=%d", commandHosts),
	}
	sides := [2][]string{
		{f.bin, "host", "run", "true", "--all", "--endpoints", f.nodes[0].Native},
		{ansible, "all", "--inventory", inventory, "--module-name", "command", "--args", "/bin/true"},
	}

	var times [2][]float64
	for range s.rounds {
		for i, args := range sides {
			took, err := timeProgram(ctx, env, args)
			if err != nil {
				return err
			}
			times[i] = append(times[i], took.Seconds()*1000)
		}
	}

	ours, theirs := medianOf(times[0]), medianOf(times[1])
	fmt.Printf("\n## /bin/true on %d hosts, three nodes\n\n", commandHosts)
	fmt.Printf("nekoq host run %.0f ms, Ansible with local connections %.0f ms: ratio %.3f\n", ours, theirs, ours/theirs)
	return nil
}

func timeProgram(ctx context.Context, env, args []string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env, cmd.WaitDelay = env, 10*time.Second

	began := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", args[0], err, out)
	}
	return time.Since(began), nil
}
