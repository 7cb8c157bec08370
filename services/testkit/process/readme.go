package process

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"nekoq/services/testkit/wait"
)

// Machines simulates the hosts that a README names in its shell prompts ("host1$"). Each has its own
// loopback address and home directory.
type Machines struct {
	Dir     string
	Network string // address prefix, to which the host's number is appended
	bin     string
	servers []*Process
}

// NewMachines returns machines that have their home directories in dir, and run bin as the command nekoq.
func NewMachines(bin, dir string) *Machines {
	return &Machines{Dir: dir, Network: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), 1+rand.IntN(250)), bin: bin}
}

var (
	readmeCommand = regexp.MustCompile(`(?m)^(host\d)\$ (.+)$`)
	joinToken     = regexp.MustCompile(`nqj1\.[\w-]+`)
)

// FollowReadme runs the commands with which the document at path sets up a cluster, and returns them. It
// substitutes only the addresses and the join tokens, which it takes from the output of an earlier
// command. Servers run until Stop.
func (m *Machines) FollowReadme(ctx context.Context, path string) (commands []string, err error) {
	readme, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	bin, err := filepath.Abs(m.bin)
	if err != nil {
		return nil, err
	}
	if err := os.Symlink(bin, filepath.Join(m.Dir, "nekoq")); err != nil {
		return nil, err
	}

	var tokens []string
	for _, line := range readmeCommand.FindAllStringSubmatch(string(readme), -1) {
		name, command := line[1], strings.ReplaceAll(line[2], "10.0.0.", m.Network)
		if strings.Contains(command, "nqj1.…") && len(tokens) > 0 {
			command, tokens = strings.ReplaceAll(command, "nqj1.…", tokens[0]), tokens[1:]
		}
		commands = append(commands, command)
		if err := os.MkdirAll(filepath.Join(m.Dir, name), 0o700); err != nil {
			return nil, err
		}

		if strings.HasSuffix(command, " serve") {
			server, err := Start(m.Dir, name, m.env(name), "sh", m.shellArgs(name, command)...)
			if err != nil {
				return nil, err
			}
			m.servers = append(m.servers, server)
			continue
		}

		out, err := m.Run(ctx, name, command)
		if err != nil {
			return nil, fmt.Errorf("%s$ %s: %w\n%s", name, command, err, out)
		}
		if tokens == nil {
			tokens = joinToken.FindAllString(out, -1)
		}
	}
	return commands, nil
}

// Run runs a shell command on a machine, and returns its combined output.
func (m *Machines) Run(ctx context.Context, name, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", m.shellArgs(name, command)...)
	cmd.Env = append(os.Environ(), m.env(name)...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (m *Machines) env(name string) []string {
	return []string{
		"PATH=" + m.Dir + ":" + os.Getenv("PATH"), "HOME=" + filepath.Join(m.Dir, name), "XDG_CONFIG_HOME=", "NEKOQ_TIMEOUT=2m",
		"NEKOQ_NODE__ADVERTISE=" + m.Network + strings.TrimPrefix(name, "host"),
	}
}

// shellArgs returns the arguments with which sh runs a command in a machine's home directory.
func (m *Machines) shellArgs(name, command string) []string {
	return []string{"-c", "cd " + filepath.Join(m.Dir, name) + " && exec " + command}
}

// Logs returns the output of all servers.
func (m *Machines) Logs() (all string) {
	for _, server := range m.servers {
		all += server.name + ":\n" + server.Logs()
	}
	return all
}

// Stop stops the servers.
func (m *Machines) Stop() {
	for _, server := range m.servers {
		server.Stop()
	}
}
