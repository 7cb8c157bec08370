// Package policy reads agent.toml, in which the owner of a host decides what the cluster may run on it.
//
// A Policy is immutable. Only the agent imports the package.
package policy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/pelletier/go-toml/v2"

	"nekoq/hosts/api"
	"nekoq/internal/textfile"
	"nekoq/services/errs"
)

const (
	maxFileBytes       = 1 << 20
	defaultMaxCommands = 16
	maxMaxCommands     = 256
)

// Policy is the content of agent.toml.
type Policy struct {
	// Address is the IP address under which apps are registered in discovery. It defaults to the
	// local address of the route to the cluster.
	Address string `toml:"address"`
	// MachineIDFile replaces /etc/machine-id and the DMI UUID as the identity of the machine.
	MachineIDFile string `toml:"machine_id_file"`
	// MaxCommands limits the commands and processor calls that run at once. Others wait.
	MaxCommands int `toml:"max_commands"`
	// Endpoints replace the addresses that the agent has learned, as when the whole cluster has moved.
	Endpoints []string `toml:"endpoints"`
	// CAFile replaces the CA certificates that the agent has learned, and turns TLS on. It is for a
	// change of CA that the agent could not follow.
	CAFile string `toml:"ca_file"`

	Apps     Apps                `toml:"apps"`
	Commands map[string]*Command `toml:"commands"`
}

// Apps is the section [apps].
type Apps struct {
	// Allow has patterns for AREA/NAME, in which * stands for any text.
	Allow []string `toml:"allow"`
	// Users may run apps. An app that names none runs as the agent's user, who must be listed too.
	Users []string `toml:"users"`
	// ShipLogs sends the output of apps to the cluster as log records. It defaults to true.
	ShipLogs bool `toml:"ship_logs,omitempty"`

	patterns []*regexp.Regexp
}

// Command is a section [commands.NAME].
type Command struct {
	// Run is the absolute path of the program, followed by fixed arguments.
	Run []string `toml:"run"`
	// Args has one regular expression for each argument of the caller. It must match the whole argument.
	Args []string `toml:"args"`
	// User runs the program. It defaults to the agent's user.
	User string `toml:"user"`

	patterns []*regexp.Regexp
}

// Default returns the policy of a host without agent.toml, which allows nothing.
func Default() *Policy { return &Policy{MaxCommands: defaultMaxCommands, Apps: Apps{ShipLogs: true}} }

// Load reads a file that only its owner may write. The error for a missing file wraps fs.ErrNotExist.
func Load(path string) (*Policy, error) {
	f, err := os.Open(path)
	if advice := errs.AccessAdvice(err); advice != "" {
		return nil, errs.New(errs.InvalidArgument, "%v; %s", err, advice).Wrap(err)
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%v", err).Wrap(err)
	}
	defer f.Close()

	p, err := read(f)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s: %v", path, err).Wrap(err)
	}
	return p, nil
}

func read(f *os.File) (*Policy, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	switch owner := int(info.Sys().(*syscall.Stat_t).Uid); {
	case info.Mode()&0o022 != 0:
		return nil, fmt.Errorf("other users may write the file (mode %04o), and so run any program as the agent; run chmod go-w on it",
			info.Mode().Perm())
	case owner != 0 && owner != os.Geteuid():
		return nil, fmt.Errorf("the file belongs to user ID %d, who could run any program as the agent; give it to root or to the agent's user with chown", owner)
	case info.Size() > maxFileBytes:
		return nil, fmt.Errorf("the file has %d bytes; the limit is %d", info.Size(), maxFileBytes)
	}

	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes))
	if err != nil {
		return nil, err
	}
	return Parse(text)
}

// Parse decodes and validates the text of agent.toml.
func Parse(text []byte) (*Policy, error) {
	text, err := textfile.ToUTF8(text)
	if err != nil {
		return nil, err
	}

	p := Default()
	err = toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(p)
	if unknown, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		line, _ := unknown.Errors[0].Position()
		return nil, fmt.Errorf("line %d: unknown key %s; the keys are address, ca_file, endpoints, machine_id_file and max_commands, "+
			"allow, users and ship_logs in [apps], and run, args and user in [commands.NAME]", line, strings.Join(unknown.Errors[0].Key(), "."))
	}
	if invalid, ok := errors.AsType[*toml.DecodeError](err); ok {
		return nil, explain(invalid, text)
	}
	if err != nil {
		return nil, err
	}

	if err := p.compile(); err != nil {
		return nil, errors.New(errs.From(err).Message)
	}
	return p, nil
}

// explain words an error of the TOML decoder without the names of Go types.
func explain(err *toml.DecodeError, text []byte) error {
	line, _ := err.Position()
	key, problem := strings.Join(err.Key(), "."), strings.TrimPrefix(err.Error(), "toml: ")
	lines := bytes.Split(text, []byte("\n"))

	switch {
	case key != "" && strings.HasSuffix(problem, "[]string"):
		problem = key + ` must be a list of strings, such as ["a", "b"]`
	case key != "" && strings.HasSuffix(problem, "of type string"):
		problem = key + " must be a string in quotes"
	case key != "" && strings.HasSuffix(problem, "of type bool"):
		problem = key + " must be true or false, without quotes"
	case key != "" && strings.HasSuffix(problem, "of type int"):
		problem = key + " must be a whole number without quotes"
	case line >= 1 && line <= len(lines) && bytes.ContainsAny(lines[line-1], "\u00a0“”‘’"):
		problem += "; the line has a no-break space or typographic quotes, so retype it"
	}
	return fmt.Errorf("line %d: %s", line, problem)
}

func (p *Policy) compile() error {
	switch ip := net.ParseIP(p.Address); {
	case p.Address != "" && (ip == nil || ip.IsUnspecified()):
		return errs.Invalid("address", p.Address, "an IP address of this host, without a port")
	case p.MachineIDFile != "" && !filepath.IsAbs(p.MachineIDFile):
		return errs.Invalid("machine_id_file", p.MachineIDFile, "an absolute path")
	case p.CAFile != "" && !filepath.IsAbs(p.CAFile):
		return errs.Invalid("ca_file", p.CAFile, "an absolute path")
	case p.MaxCommands < 1 || p.MaxCommands > maxMaxCommands:
		return errs.Invalid("max_commands", p.MaxCommands, "1 to "+strconv.Itoa(maxMaxCommands))
	}

	for _, endpoint := range p.Endpoints {
		if host, port, _ := net.SplitHostPort(endpoint); host == "" || strings.Trim(port, "0123456789") != "" || port == "" {
			return errs.Invalid("endpoints", endpoint, "host:port of a client port")
		}
	}

	for _, pattern := range p.Apps.Allow {
		if pattern != "*" && !strings.Contains(pattern, "/") {
			return errs.Invalid("apps.allow", pattern, "AREA/NAME, in which * stands for any text, such as default/shop or prod/*; or * alone")
		}
		p.Apps.patterns = append(p.Apps.patterns, regexp.MustCompile("^"+strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")+"$"))
	}

	for _, name := range slices.Sorted(maps.Keys(p.Commands)) {
		if err := p.Commands[name].compile(name); err != nil {
			return err
		}
	}
	return nil
}

func (c *Command) compile(name string) error {
	if err := api.CheckName("commands", name); err != nil {
		return err
	}
	if c == nil || len(c.Run) == 0 {
		return errs.New(errs.InvalidArgument, `commands.%s: run is missing; add a line such as run = ["/usr/bin/uptime"]`, name)
	}
	if !filepath.IsAbs(c.Run[0]) {
		return errs.Invalid("commands."+name+".run", c.Run[0], "the absolute path of a program as the first element")
	}

	for _, pattern := range c.Args {
		re, err := regexp.Compile(pattern)
		if err != nil {
			return errs.Invalid("commands."+name+".args", pattern,
				"a regular expression ("+strings.TrimPrefix(err.Error(), "error parsing regexp: ")+")")
		}
		re.Longest() // so that a match of the whole argument is found if there is one
		c.patterns = append(c.patterns, re)
	}
	return nil
}

// CheckArgs returns an error unless each argument matches its pattern.
func (c *Command) CheckArgs(args []string) error {
	if len(args) != len(c.patterns) {
		return fmt.Errorf("the number of arguments is %d, but this host's agent.toml requires %d", len(args), len(c.patterns))
	}
	for i, arg := range args {
		if match := c.patterns[i].FindStringIndex(arg); match == nil || match[1]-match[0] != len(arg) {
			return fmt.Errorf("argument %d (%.100q) does not match the pattern %q in this host's agent.toml", i+1, arg, c.Args[i])
		}
	}
	return nil
}

// AllowApp returns an error unless the app may run as the user. An empty user is the agent's own.
func (p *Policy) AllowApp(app api.AppRef, username string) error {
	name := app.String()
	if !slices.ContainsFunc(p.Apps.patterns, func(re *regexp.Regexp) bool { return re.MatchString(name) }) {
		return errs.New(errs.Forbidden,
			"this host does not allow the app %s; add it to allow under [apps] in its agent.toml, and restart the agent", name)
	}

	username = cmp.Or(username, CurrentUser())
	if !slices.Contains(p.Apps.Users, username) {
		return errs.New(errs.Forbidden,
			"this host does not allow apps to run as %q; set another user in the app file, or add this one to users under [apps] "+
				"in the host's agent.toml and restart the agent", username)
	}
	return nil
}

// CurrentUser returns the name of the agent's user, or its ID if it has no name.
func CurrentUser() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return strconv.Itoa(os.Geteuid())
}

// Initial returns the text of a first agent.toml, which lets the matching apps run as the current user.
func Initial(apps []string) ([]byte, error) {
	section, err := toml.Marshal(Apps{Allow: apps, Users: []string{CurrentUser()}})
	if err != nil {
		return nil, err
	}
	text := fmt.Appendf(nil, `# What the cluster may run on this host. Restart the agent after a change.

[apps]
%s
# [commands.reload]
# run = ["/usr/bin/systemctl", "reload"]
# args = ["nginx|haproxy"]  # one regular expression for each whole argument
# user = "root"
`, section)

	if _, err := Parse(text); err != nil {
		return nil, errs.New(errs.InvalidArgument, "%v", err)
	}
	return text, nil
}
