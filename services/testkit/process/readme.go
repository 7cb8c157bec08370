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

// Machines are those of the README, which names them before each command. Each has a loopback address
// and a home folder of its own.
type Machines struct {
	Dir     string
	Network string // the addresses are this and 1, 2, …
	bin     string
	servers []*Process
}

// NewMachines has them live in dir, where the command nekoq is the binary bin.
func NewMachines(bin, dir string) *Machines {
	return &Machines{Dir: dir, Network: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), 1+rand.IntN(250)), bin: bin}
}

var (
	readmeCommand = regexp.MustCompile(`(?m)^(host\d)\$ (.+)$`)
	joinToken     = regexp.MustCompile(`nqj1\.[\w-]+`)
)

// FollowReadme runs the commands that make a cluster, and gives them. Only the addresses differ from
// the text, and the tokens are those that the commands print. Servers run until Stop.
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
			server, err := Start(m.Dir, name, m.env(name), "sh", m.script(name, command)...)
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

// Run gives what a shell command prints on a machine.
func (m *Machines) Run(ctx context.Context, name, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", m.script(name, command)...)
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

// script runs a command in the folder of a machine.
func (m *Machines) script(name, command string) []string {
	return []string{"-c", "cd " + filepath.Join(m.Dir, name) + " && exec " + command}
}

// Logs gives what the servers have printed.
func (m *Machines) Logs() (all string) {
	for _, server := range m.servers {
		all += server.name + ":\n" + server.Logs()
	}
	return all
}

// Stop ends the servers.
func (m *Machines) Stop() {
	for _, server := range m.servers {
		server.Stop()
	}
}
